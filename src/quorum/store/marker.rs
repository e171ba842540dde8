//! Empty marker files in the metadata directory, which record a fact about the node for its next start.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::directory::write_durably;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Marker {
    /// This directory is a copy, and the original node ran after the copy was made.
    Copy,
    /// The node's Raft log has diverged from the quorum's, so it and the snapshot must be set aside before Raft starts.
    Diverged,
    /// Diverged metadata was set aside, and the broker has not opened its logs since.
    Rewound,
    /// `kontiki cluster clone` was interrupted.
    Cloning,
    /// The node last ran as a dedicated controller, so offline tools expect no log directory.
    ControllerOnly,
}

impl Marker {
    fn name(self) -> &'static str {
        match self {
            Self::Copy => "copy-detected",
            Self::Diverged => "diverged",
            Self::Rewound => "rewound",
            Self::Cloning => "clone-unfinished",
            Self::ControllerOnly => "controller-only",
        }
    }

    pub(crate) fn is_set(self, directory: &Path) -> bool {
        directory.join(self.name()).is_file()
    }

    pub(crate) fn set(self, directory: &Path) -> io::Result<()> {
        write_durably(directory, self.name(), &[])
    }

    pub(crate) fn clear(self, directory: &Path) -> io::Result<()> {
        if !self.is_set(directory) {
            return Ok(());
        }
        fs::remove_file(directory.join(self.name()))?;
        File::open(directory)?.sync_all()
    }
}
