//! A `HashMap` whose iteration order is deterministic in simulator builds, so that a run depends only on its seed.

#[cfg(not(feature = "simulation"))]
type State = std::hash::RandomState;
#[cfg(feature = "simulation")]
type State = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;

pub type HashMap<K, V> = std::collections::HashMap<K, V, State>;
