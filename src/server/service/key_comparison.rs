//! Tells an administrator whether a SCRAM user has a given password, without sending the password or a stored key back.

use serde::{Deserialize, Serialize};

use super::envelope::Query;
use super::{AclOperation, RequestContext, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::security::{ScramMechanism, SecretBytes};
use crate::protocol::envelope::{Message, Schema};

/// A call that compares the stored keys of SCRAM users with those that the caller has derived.
#[derive(Debug, Serialize, Deserialize)]
pub struct CompareKeys {
    /// The user, the mechanism and the derived key.
    pub keys: Vec<(String, ScramMechanism, SecretBytes)>,
}

/// The result for one credential, with what is needed to derive its key.
#[derive(Debug, Serialize, Deserialize)]
pub struct Compared {
    pub salt: SecretBytes,
    pub iterations: u32,
    pub is_equal: bool,
}

impl Message for CompareKeys {
    // It stores nothing, so it need not wait until an upgrade is finalized.
    const SCHEMA: Schema = Schema { name: "CompareKeys", number: 231, version: 1, level: 8 };
}

impl Query for CompareKeys {
    /// One result for each key. `None` if the user has no such credential.
    type Reply = Vec<Option<Compared>>;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn answer(self, service: &Service, _: &RequestContext) -> Result<Self::Reply, Refusal> {
        let image = service.node.image();
        let compared = self.keys.iter().map(|(name, mechanism, key)| {
            let stored = image.scram_credential(name, *mechanism)?;
            let is_equal = stored.stored_key.expose() == key.expose();
            Some(Compared { salt: stored.salt, iterations: stored.iterations, is_equal })
        });
        Ok(compared.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn a_comparison_matches_its_golden_bytes() {
        Golden::new("key-comparison")
            .with::<CompareKeys>("CompareKeys")
            .with::<Compared>("Compared")
            .check();
    }
}
