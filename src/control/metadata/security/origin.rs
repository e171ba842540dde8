//! Tells a SCRAM credential from an earlier one of the same user, which was deleted.

use serde::{Deserialize, Serialize};

use super::ScramMechanism;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::MetadataIndex;

/// The metadata index at which a user's credential was created. A new password keeps it. With it, a node that applies a
/// deletion and a new creation at once still closes the connections of the deleted user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialOrigin(pub MetadataIndex);

impl Message for CredentialOrigin {
    const SCHEMA: Schema = Schema { name: "CredentialOrigin", number: 152, version: 1, level: 8 };
}

impl Row for CredentialOrigin {
    type Key = (String, ScramMechanism);

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}
