//! The call with which a node charges a client's `controller_mutation_rate` on the active controller.
//!
//! It is sent only for clients that have such a quota.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChargeMutationsRequest {
    /// The client's user name, without `User:`.
    pub user: String,
    pub client_id: String,
    /// For each item of the client's request, the number of partitions that the item creates or
    /// deletes.
    pub partitions: Vec<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChargeMutationsReply {
    /// The number of items, counted from the first, that the quota allows to proceed.
    pub admitted: u32,
    pub throttle_ms: u32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn quota_messages_match_their_golden_bytes() {
        Golden::new("quota")
            .with::<ChargeMutationsRequest>("ChargeMutationsRequest")
            .with::<ChargeMutationsReply>("ChargeMutationsReply")
            .check();
    }
}
