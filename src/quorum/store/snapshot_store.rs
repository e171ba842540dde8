//! The last snapshot, as one checksummed file that is replaced as a whole.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::directory::{self, write_durably};
use crate::codec::{self, Envelope};
use crate::metadata::MetadataImage;
use crate::raft::{LogId, SnapshotMeta};
use crate::{reserve, wire};

/// The image inside has a limit of its own.
const SNAPSHOT: Envelope =
    Envelope { what: "snapshot file", magic: *b"KTsf", version: 1, size_max: 2 << 30 };

const FILE: &str = "metadata.snapshot";

#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    #[serde(with = "wire")]
    pub(crate) meta: SnapshotMeta,
    #[serde(with = "codec::byte_string")]
    pub(crate) image: Vec<u8>,
}

type Latest = Option<(SnapshotMeta, Arc<MetadataImage>)>;

/// Clones share the file.
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    directory: Arc<PathBuf>,
    /// What the file holds, so that an older snapshot never replaces a newer one, however slowly it was built. The image
    /// shares most of its parts with the present one.
    latest: Arc<Mutex<Latest>>,
    writing: Arc<Mutex<()>>,
    is_closing: Arc<AtomicBool>,
}

impl SnapshotStore {
    /// Opens the directory, making it if needed, and checks the snapshot that is there.
    pub fn open(path: &Path) -> Result<Self, directory::Error> {
        let io_error = |source| directory::Error::Io { path: path.to_owned(), source };
        fs::create_dir_all(path).map_err(io_error)?;
        let store = Self {
            directory: Arc::new(path.to_owned()),
            latest: Arc::default(),
            writing: Arc::default(),
            is_closing: Arc::default(),
        };
        let present = store.load().map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => {
                directory::Error::damaged(&path.join(FILE), error.to_string())
            }
            _ => io_error(error),
        })?;
        *store.latest.lock() = present;
        Ok(store)
    }

    /// The last entry that the snapshot holds.
    pub fn last(&self) -> Option<LogId> {
        self.latest.lock().as_ref()?.0.last_log_id
    }

    /// The snapshot, if there is one.
    pub fn latest(&self) -> Latest {
        self.latest.lock().clone()
    }

    /// Before a shutdown: a snapshot that waits for free space is given up.
    pub(crate) fn stop_waiting(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    fn load(&self) -> io::Result<Latest> {
        let bytes = match fs::read(self.directory.join(FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let invalid = |error: codec::Error| io::Error::new(io::ErrorKind::InvalidData, error);
        let stored: Stored = SNAPSHOT.open(&bytes).map_err(invalid)?;
        let image = MetadataImage::from_snapshot(&stored.image).map_err(invalid)?;
        Ok(Some((stored.meta, Arc::new(image))))
    }

    /// As [`SnapshotStore::save`], also over a snapshot that is as new. For offline tools.
    pub(crate) fn overwrite(
        &self,
        meta: &SnapshotMeta,
        image: &Arc<MetadataImage>,
    ) -> io::Result<()> {
        *self.latest.lock() = None;
        self.save(meta, image)
    }

    /// Makes this the snapshot, unless there is one as new already. Durable when it returns. Blocks.
    pub fn save(&self, meta: &SnapshotMeta, image: &Arc<MetadataImage>) -> io::Result<()> {
        let _one_at_a_time = self.writing.lock();
        if self.last().is_some_and(|last| Some(last) >= meta.last_log_id) {
            return Ok(());
        }
        let body = codec::encode(&Stored { meta: meta.clone(), image: image.to_snapshot() });
        // A write that cannot end would take the last blocks from everything else.
        if reserve::free(&self.directory).is_ok_and(|free| free < body.len() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        write_durably(&self.directory, FILE, &SNAPSHOT.seal_bytes(&body))?;
        *self.latest.lock() = Some((meta.clone(), image.clone()));
        Ok(())
    }
}
