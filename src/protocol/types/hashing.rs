//! A hash map for code that iterates over it and runs in the simulator, where its order must follow from the seed.

#[cfg(not(feature = "simulation"))]
type State = std::hash::RandomState;
#[cfg(feature = "simulation")]
type State = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;

pub type HashMap<K, V> = std::collections::HashMap<K, V, State>;
