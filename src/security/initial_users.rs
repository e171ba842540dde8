//! Tracks whether the initial users from a node's settings have been stored in the cluster metadata.

use std::sync::Arc;

use crate::controller::UserSeed;
use crate::controller::formats::is_forming;
use crate::metadata::MetadataImage;
use crate::metadata::security::SECURITY_LEVEL;

#[derive(Debug, Clone, Default)]
pub struct InitialUsers(pub Arc<[UserSeed]>);

impl InitialUsers {
    pub fn pending(&self, image: &MetadataImage) -> Vec<UserSeed> {
        self.0.iter().filter(|user| !user.is_applied(image)).cloned().collect()
    }

    /// Fails while the initial users are not yet stored. A cluster whose format level cannot store users is
    /// ready without them; otherwise its rolling upgrade could not finish.
    pub fn readiness(&self, image: &MetadataImage) -> Result<(), String> {
        if self.pending(image).is_empty() {
            Ok(())
        } else if is_forming(image) {
            Err("the initial users are created once every initial voter has registered".to_owned())
        } else if image.format_level() >= SECURITY_LEVEL {
            Err("waiting for the controller to store the initial users".to_owned())
        } else {
            Ok(())
        }
    }
}
