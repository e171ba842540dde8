//! `overflow`: a preallocated file that takes the writes of the metadata log while the disk has no room for sled.
//!
//! It holds one checksummed frame for each sync. At startup, the frames are applied on top of sled's content. When
//! there is room again, they are copied into sled and the file is cleared. Frames only set and remove keys, so
//! copying them twice does no harm.
//!
//! Invariant: while the file has frames, every later write follows them there. It gets frames only from format level 8
//! on, so that no release which would ignore them opens the directory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use serde::{Deserialize, Serialize};

use crate::codec::{ENVELOPE_SIZE, Envelope};
use crate::reserve;
use crate::store::directory::required_format_level;
use crate::types::log::{info, warn};
use crate::types::{Uuid, random};

pub(super) const FILE: &str = "overflow";
pub(super) const SIZE: u64 = 4 << 20;
const LEVEL: u16 = 8;
const FRAME: Envelope =
    Envelope { what: "overflow of the metadata log", magic: *b"KTro", version: 1, size_max: SIZE };

/// The changes to one sled tree, identified by its name. A value of `None` removes the key.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredWrite {
    pub(super) tree: Vec<u8>,
    pub(super) changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The writes of one sync in the overflow file. Each frame is preceded by its length as a big-endian `u32`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Frame {
    /// Distinguishes the frames written since the file was last cleared from stale frames that follow them.
    series: Uuid,
    writes: Vec<StoredWrite>,
}

#[derive(Debug)]
pub(super) struct Overflow {
    directory: PathBuf,
    /// The overflow file. `None` until there was room to allocate it.
    file: Option<File>,
    /// The random id in every frame written since the overflow file was last cleared, which tells them from stale
    /// frames. `None` while the file has no frame.
    series: Option<Uuid>,
    end: u64,
    has_warned: bool,
}

impl Overflow {
    /// Opens the overflow file in `directory`, if there is one. Also returns the writes that it holds, oldest first.
    pub(super) fn open(directory: &Path) -> io::Result<(Self, Vec<StoredWrite>)> {
        let mut overflow = Self {
            directory: directory.to_owned(),
            file: None,
            series: None,
            end: 0,
            has_warned: false,
        };
        let file = match File::options().read(true).write(true).open(directory.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok((overflow, Vec::new()));
            }
            file => file?,
        };
        let mut writes = Vec::new();
        while let Some((frame, size)) = read_frame(&file, overflow.end)?
            && *overflow.series.get_or_insert(frame.series) == frame.series
        {
            writes.extend(frame.writes);
            overflow.end += size;
        }
        let size = file.metadata()?.len();
        if size >= SIZE || overflow.has_frames() {
            // The last process may have ended between a write and its sync.
            file.sync_data()?;
            overflow.file = Some(file);
        }
        Ok((overflow, writes))
    }

    pub(super) fn has_frames(&self) -> bool {
        self.series.is_some()
    }

    /// Creates and preallocates the overflow file if it is missing and there is room. After a failure,
    /// the next call tries again.
    pub(super) fn allocate(&mut self) {
        if self.file.is_some() || !reserve::free(&self.directory).is_ok_and(|free| free >= 2 * SIZE)
        {
            return;
        }
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(true);
        self.file = options.open(self.directory.join(FILE)).ok().filter(|file| {
            match fallocate(file, FallocateFlags::empty(), 0, SIZE) {
                // Such a file system still takes frames as long as it has a few free blocks.
                Err(rustix::io::Errno::OPNOTSUPP) => file.set_len(SIZE).is_ok(),
                allocated => allocated.is_ok(),
            }
        });
    }

    /// Durably appends `writes` to the overflow file as one frame. Returns false if the file cannot take them.
    pub(super) fn append(&mut self, writes: Vec<StoredWrite>) -> io::Result<bool> {
        let is_allowed =
            || self.directory.parent().is_some_and(|it| required_format_level(it) >= LEVEL);
        let Some(file) = self.file.as_ref().filter(|_| self.has_frames() || is_allowed()) else {
            return Ok(false);
        };
        let series = self.series.unwrap_or_else(random::uuid);
        let frame = FRAME.seal(&Frame { series, writes });
        let Ok(length) = u32::try_from(frame.len()) else { return Ok(false) };
        let bytes = [&length.to_be_bytes()[..], &frame].concat();
        if self.end + bytes.len() as u64 > SIZE {
            return Ok(false);
        }
        match file.write_all_at(&bytes, self.end) {
            // A copy-on-write file system needs room even here.
            Err(error) if reserve::is_full(&error) => return Ok(false),
            written => written?,
        }
        file.sync_data()?;
        if self.series.replace(series).is_none() {
            File::open(&self.directory)?.sync_all()?;
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            warn!(path = %self.directory.display(), "metadata disk is full; writing to preallocated space");
        }
        self.end += bytes.len() as u64;
        Ok(true)
    }

    /// Durably empties the overflow file; call it once the sled database has synced the writes that the file holds.
    /// Returns false if the disk has no room even for that.
    pub(super) fn clear(&mut self) -> io::Result<bool> {
        let Some(file) = self.file.as_ref().filter(|_| self.has_frames()) else { return Ok(true) };
        match file.write_all_at(&[0; ENVELOPE_SIZE], 0) {
            Err(error) if reserve::is_full(&error) => return Ok(false),
            written => written?,
        }
        file.sync_data()?;
        (self.series, self.end) = (None, 0);
        if std::mem::take(&mut self.has_warned) {
            info!(path = %self.directory.display(), "metadata disk has room again");
        }
        Ok(true)
    }
}

/// The frame at `position` and its size in the file. `None` at the end, where a crash may have left a torn one.
fn read_frame(file: &File, position: u64) -> io::Result<Option<(Frame, u64)>> {
    let read = |bytes: &mut [u8], position| match file.read_exact_at(bytes, position) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    };
    let mut prefix = [0; size_of::<u32>()];
    if !read(&mut prefix, position)? || u64::from(u32::from_be_bytes(prefix)) > SIZE {
        return Ok(None);
    }
    let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
    if !read(&mut frame, position + prefix.len() as u64)? {
        return Ok(None);
    }
    Ok(FRAME.open(&frame).ok().map(|opened| (opened, (prefix.len() + frame.len()) as u64)))
}
