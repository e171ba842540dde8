//! The disks of our own cluster, one a node, so that each can fail by itself.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;

use super::act::Act;
use super::volume::Volume;
use crate::types::time;

/// Of a disk at least, and how much more may lie below it.
const MEBIBYTES_MIN: u64 = 1024;
const MEBIBYTES_SPARE: u64 = 256;
/// The kernel writes nothing back by itself within a run; an error of the file system makes it read-only.
const OPTIONS: &str = "commit=600,errors=remount-ro";
/// What a full disk has left, in bytes.
const LEFT: u64 = 256 << 10;
/// A slow disk stands still for so long, and works for so long, in turn.
const STILL: Duration = Duration::from_millis(300);
const WORKS: Duration = Duration::from_millis(30);
/// How long a process that has ended may still be seen to use its disk.
const UNMOUNT_MAX: Duration = Duration::from_secs(10);

/// Where a node keeps its data on its disk.
const DIRECTORY: &str = "node";

#[derive(Debug)]
pub(super) struct Disks(BTreeMap<i32, Disk>);

#[derive(Debug)]
struct Disk {
    volume: Arc<Volume>,
    slow: Mutex<Option<(Arc<AtomicBool>, JoinHandle<()>)>>,
}

impl Disks {
    /// Blocks. Fails with what this machine cannot do. `data` gets a link to each. They have room for what the load
    /// writes.
    pub(super) fn make(data: &Path, ids: &[i32], load_mebibytes: u64) -> io::Result<Self> {
        let mebibytes = MEBIBYTES_MIN.max(load_mebibytes + MEBIBYTES_SPARE);
        fs::create_dir_all(data)?;
        let disk = |id: &i32| {
            let volume = Volume::new(mebibytes, OPTIONS, Some(mebibytes + MEBIBYTES_SPARE))?;
            let directory = volume.path().join(DIRECTORY);
            fs::create_dir(&directory)?;
            // It is there after a loss of power, as a mount point would be.
            File::open(volume.path())?.sync_all()?;
            std::os::unix::fs::symlink(directory, data.join(format!("node-{id}")))?;
            Ok((*id, Disk { volume: Arc::new(volume), slow: Mutex::default() }))
        };
        ids.iter().map(disk).collect::<io::Result<_>>().map(Self)
    }

    /// Blocks.
    pub(super) fn act(&self, act: Act, id: i32) -> io::Result<()> {
        let disk = self.0.get(&id).ok_or(io::ErrorKind::NotFound)?;
        let volume = &disk.volume;
        match act {
            Act::PowerOff => volume.power_off(),
            Act::PowerOn => disk.remount(),
            Act::FreezeDisk => volume.freeze(),
            Act::SlowDisk => disk.slow_down(),
            Act::ThawDisk => {
                disk.calm();
                Ok(())
            }
            Act::FillDisk => volume.fill(LEFT),
            Act::EmptyDisk => volume.empty(),
            Act::FailSync => volume.exhaust(),
            Act::ReadOnlyDisk => volume.make_read_only(),
            Act::MendDisk => {
                volume.relieve()?;
                disk.remount()
            }
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Nobody waits for a disk any more.
    pub(super) fn calm(&self) {
        self.0.values().for_each(Disk::calm);
    }
}

impl Disk {
    fn remount(&self) -> io::Result<()> {
        let deadline = time::now() + UNMOUNT_MAX;
        while let Err(error) = self.volume.unmount() {
            if time::now() > deadline {
                return Err(error);
            }
            thread::sleep(WORKS);
        }
        self.volume.mount()
    }

    fn slow_down(&self) -> io::Result<()> {
        let ended = Arc::new(AtomicBool::new(false));
        let (volume, is_ended) = (self.volume.clone(), ended.clone());
        let turns = thread::Builder::new().name("slow-disk".to_owned()).spawn(move || {
            while !is_ended.load(Ordering::Relaxed) && volume.freeze().is_ok() {
                thread::sleep(STILL);
                volume.thaw_if_frozen();
                thread::sleep(WORKS);
            }
        })?;
        *self.slow.lock() = Some((ended, turns));
        Ok(())
    }

    fn calm(&self) {
        if let Some((ended, turns)) = self.slow.lock().take() {
            ended.store(true, Ordering::Relaxed);
            // It cannot panic, and the disk is thawed either way.
            let _ = turns.join();
        }
        self.volume.thaw_if_frozen();
    }
}
