//! One request in Kafka's protocol, for the APIs that the Rust client does not offer.

pub(crate) use crate::harness::kafka::call;
