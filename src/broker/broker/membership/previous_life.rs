//! Whether this broker can have lost anything since it was last registered (replication.md 1.5).
//!
//! A clean shutdown says so in storage's mark. After any other end a small file in each log directory tells which
//! registration lived there, under which boot of the machine, and whether anything of it counted before it was on disk.
//! Whatever counted was at least with the kernel, so it outlives the process if the machine has gone on; and what
//! counted only once it was on disk outlives the machine too.
//!
//! Invariant: the file is removed by nothing but a directory's loss or a write that failed, and written late rather than
//! early: an old one names an old registration, which the controller takes for a loss.

use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::page_cache::page_cache_id;
use crate::codec::Envelope;
use crate::metadata::config::Durability;
use crate::storage;
use crate::storage::life_file::{self, remove};
use crate::types::BrokerEpoch;
use crate::types::log::warn;

const FILE: &str = crate::storage::LIFE_FILE;
const LIFE: Envelope =
    Envelope { what: "broker registration file", magic: *b"KTlf", version: 1, size_max: 1024 };

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Life {
    broker_epoch: BrokerEpoch,
    /// See [`page_cache_id`]; `None` where the system does not tell.
    boot_id: Option<String>,
    /// Whether records of some partition counted before they were on disk.
    used_page_cache: bool,
}

/// The records of this broker's lives, in its log directories.
#[derive(Debug)]
pub(in crate::broker) struct Lives {
    dirs: Vec<PathBuf>,
    boot_id: Option<String>,
    present: Mutex<Present>,
}

#[derive(Debug)]
struct Present {
    life: Life,
    /// Directories where an earlier record may be found after a crash, which may promise too much.
    unsure: Vec<PathBuf>,
}

impl Lives {
    /// `durability` is that of topics that do not say themselves.
    pub(in crate::broker) fn new(dirs: Vec<PathBuf>, durability: Durability) -> Self {
        let boot_id = page_cache_id(&dirs);
        Self::under_boot(dirs, durability, boot_id)
    }

    fn under_boot(dirs: Vec<PathBuf>, durability: Durability, boot_id: Option<String>) -> Self {
        let life = Life {
            broker_epoch: BrokerEpoch::NONE,
            boot_id: boot_id.clone(),
            used_page_cache: durability == Durability::PageCache,
        };
        Self { dirs, boot_id, present: Mutex::new(Present { life, unsure: Vec::new() }) }
    }

    /// The last registration, if nothing of it can be lost; `clean` is what storage's marks say.
    pub(in crate::broker) fn previous_broker_epoch(&self, clean: BrokerEpoch) -> BrokerEpoch {
        if clean != BrokerEpoch::NONE {
            return clean;
        }
        let lives: Option<Vec<Life>> = self.dirs.iter().map(|dir| read(dir)).collect();
        let Some([first, rest @ ..]) = lives.as_deref() else { return BrokerEpoch::NONE };
        let same_boot = first.boot_id.is_some() && first.boot_id == self.boot_id;
        if rest.iter().all(|life| life == first) && (same_boot || !first.used_page_cache) {
            first.broker_epoch
        } else {
            BrokerEpoch::NONE
        }
    }

    /// A registration was accepted. Waits for the disk.
    pub(in crate::broker) fn begin(&self, broker_epoch: BrokerEpoch) {
        self.change(|life| life.broker_epoch = broker_epoch);
    }

    /// A partition counts records before they are on disk. The first time it waits for the disk.
    pub(in crate::broker) fn uses_page_cache(&self) {
        self.change(|life| life.used_page_cache = true);
    }

    fn change(&self, change: impl FnOnce(&mut Life)) {
        let Present { life, unsure } = &mut *self.present.lock();
        let before = life.clone();
        change(life);
        if *life == before || life.broker_epoch == BrokerEpoch::NONE {
            return;
        }
        unsure.clear();
        for dir in &self.dirs {
            if let Err(error) = write(dir, life) {
                warn!(dir = %dir.display(), %error, "cannot write the broker registration file");
                // What stands there may promise too much. Without it the next crash is taken for a loss, which is safe.
                if let Err(error) = remove(dir) {
                    warn!(dir = %dir.display(), %error, "cannot remove the stale broker registration file");
                    if passes(&error) {
                        unsure.push(dir.clone());
                    }
                }
            }
        }
    }

    /// Tries again where an earlier record may have stayed, for want of a descriptor perhaps. `true`: it still may.
    pub(in crate::broker) fn try_again(&self) -> bool {
        // Whoever has the lock is writing a later one.
        let Some(mut present) = self.present.try_lock() else { return false };
        let Present { life, unsure } = &mut *present;
        unsure.retain(|dir| {
            write(dir, life).is_err() && remove(dir).is_err_and(|error| passes(&error))
        });
        !unsure.is_empty()
    }
}

/// Whether every write of the last run to `dirs` is still there, synced or not.
pub fn kept_page_cache(dirs: &[PathBuf]) -> bool {
    let id = page_cache_id(dirs);
    id.is_some() && dirs.iter().all(|dir| read(dir).is_some_and(|life| life.boot_id == id))
}

fn read(dir: &Path) -> Option<Life> {
    LIFE.open(&fs::read(dir.join(FILE)).ok()?).ok()
}

fn write(dir: &Path, life: &Life) -> storage::Result<()> {
    life_file::write(dir, &LIFE.seal(life))
}

/// Not if that disk is lost.
fn passes(error: &storage::Error) -> bool {
    let storage::Error::Io { source, .. } = error else { return false };
    !matches!(Errno::from_io_error(source), Some(Errno::IO | Errno::ROFS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_life_record_matches_its_golden_bytes() {
        Golden::new("broker-life").with::<Life>("Life").check();
    }

    struct Dirs(Vec<tempfile::TempDir>);

    impl Dirs {
        fn new(count: usize) -> Self {
            Self((0..count).map(|_| tempfile::tempdir().expect("a directory")).collect())
        }

        fn lives(&self, durability: Durability, boot: &str) -> Lives {
            let dirs = self.0.iter().map(|dir| dir.path().to_owned()).collect();
            Lives::under_boot(dirs, durability, Some(boot.to_owned()))
        }
    }

    fn after_a_crash(lives: &Lives) -> BrokerEpoch {
        lives.previous_broker_epoch(BrokerEpoch::NONE)
    }

    #[test]
    fn a_process_crash_loses_nothing_in_either_mode() {
        for durability in [Durability::Fsync, Durability::PageCache] {
            let dirs = Dirs::new(2);
            let lives = dirs.lives(durability, "boot 1");
            assert_eq!(after_a_crash(&lives), BrokerEpoch::NONE);
            lives.begin(BrokerEpoch(7));
            assert_eq!(after_a_crash(&dirs.lives(durability, "boot 1")), BrokerEpoch(7));
        }
    }

    #[test]
    fn a_power_loss_loses_what_was_in_the_page_cache_only() {
        let dirs = Dirs::new(1);
        dirs.lives(Durability::PageCache, "boot 1").begin(BrokerEpoch(7));
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 2")), BrokerEpoch::NONE);

        let lives = dirs.lives(Durability::Fsync, "boot 2");
        lives.begin(BrokerEpoch(9));
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 3")), BrokerEpoch(9));
        lives.uses_page_cache();
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 3")), BrokerEpoch::NONE);
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 2")), BrokerEpoch(9));
    }

    #[test]
    fn what_cannot_be_noted_counts_as_a_loss() {
        let dirs = Dirs::new(1);
        let lives = dirs.lives(Durability::Fsync, "boot 1");
        lives.begin(BrokerEpoch(9));
        let in_the_way = dirs.0[0].path().join(FILE).with_extension("tmp");
        fs::create_dir(&in_the_way).expect("a directory");
        lives.uses_page_cache();
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 2")), BrokerEpoch::NONE);
        fs::remove_dir(&in_the_way).expect("empty");
        lives.begin(BrokerEpoch(10));
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 1")), BrokerEpoch(10));
    }

    #[test]
    fn what_could_be_neither_noted_nor_removed_is_tried_again() {
        let dirs = Dirs::new(1);
        let lives = dirs.lives(Durability::Fsync, "boot 1");
        lives.begin(BrokerEpoch(9));
        let (dir, out_of_reach) = (dirs.0[0].path(), dirs.0[0].path().with_extension("away"));
        fs::rename(dir, &out_of_reach).expect("it moves");
        lives.uses_page_cache();
        assert!(lives.try_again());
        fs::rename(&out_of_reach, dir).expect("it moves back");
        assert!(!lives.try_again());
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 2")), BrokerEpoch::NONE);
        assert_eq!(after_a_crash(&dirs.lives(Durability::Fsync, "boot 1")), BrokerEpoch(9));
    }

    #[test]
    fn a_directory_that_was_emptied_or_damaged_is_a_loss() {
        let dirs = Dirs::new(2);
        dirs.lives(Durability::Fsync, "boot 1").begin(BrokerEpoch(7));
        let lives = dirs.lives(Durability::Fsync, "boot 1");
        assert_eq!(lives.previous_broker_epoch(BrokerEpoch(8)), BrokerEpoch(8));
        let file = dirs.0[1].path().join(FILE);
        let mut bytes = fs::read(&file).expect("written");
        *bytes.last_mut().expect("not empty") ^= 1;
        fs::write(&file, bytes).expect("writable");
        assert_eq!(after_a_crash(&lives), BrokerEpoch::NONE);
        fs::remove_file(&file).expect("there");
        assert_eq!(after_a_crash(&lives), BrokerEpoch::NONE);
    }
}
