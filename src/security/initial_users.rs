//! Tracks whether the initial users from a node's settings have been stored in the cluster metadata.

use std::sync::Arc;

use crate::controller::UserSeed;
use crate::metadata::MetadataImage;

#[derive(Debug, Clone, Default)]
pub struct InitialUsers(pub Arc<[UserSeed]>);

impl InitialUsers {
    pub fn pending(&self, image: &MetadataImage) -> Vec<UserSeed> {
        self.0.iter().filter(|user| !user.is_applied(image)).cloned().collect()
    }

    /// Fails while the initial users are not yet stored.
    pub fn readiness(&self, image: &MetadataImage) -> Result<(), String> {
        if self.pending(image).is_empty() {
            Ok(())
        } else {
            Err("waiting for the controller to store the initial users".to_owned())
        }
    }
}
