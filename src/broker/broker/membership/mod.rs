//! This broker as a member of the cluster: registration, heartbeats, isolation, and the departure of other brokers.

pub(super) mod arrivals;
pub(super) mod departures;
pub(super) mod evictions;
pub(super) mod isolation;
pub(super) mod lifecycle;
pub(super) mod page_cache;
pub mod previous_life;
pub(super) mod visibility;
pub(super) mod work;
