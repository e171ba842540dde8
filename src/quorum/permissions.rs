//! Keeps other local users out of the metadata directory, because it can hold SCRAM credentials (from cluster format
//! version 3 on).

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::store::directory::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
use crate::types::log::warn;

const GROUP_AND_OTHERS: u32 = 0o077;

/// Removes group and other permissions from the metadata directory. A failure is only logged: the directory may belong
/// to another user, or its file system may have no modes.
pub(super) fn restrict_to_owner(directory: &Path) {
    // The parts may be links to other volumes.
    for path in ["", LOG_DIRECTORY, SNAPSHOT_DIRECTORY].map(|part| directory.join(part)) {
        let mode = fs::metadata(&path).map_or(0, |it| it.permissions().mode());
        let restricted = Permissions::from_mode(mode & !GROUP_AND_OTHERS);
        if mode & GROUP_AND_OTHERS != 0
            && let Err(error) = fs::set_permissions(&path, restricted)
        {
            warn!(path = %path.display(), %error, "cannot restrict the metadata to its owner; use chmod go-rwx");
        }
    }
}
