//! Turns a panic of sled on a damaged file into an error, so that the node can repair itself.
//!
//! A release build cannot unwind. So the server and `kontiki fsck` replace their process image with a new one, whose
//! environment names the file that it must not open. Other programs that cannot unwind report the damage and exit.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fs, io};

use super::files::DATA_FILE;
use crate::store::directory::Error;
use crate::types::log::{error, warn};

const UNREADABLE: &str = "KONTIKI_UNREADABLE_LOG";
const REASON: &str = "the log cannot be recovered";

static MAY_RESTART: AtomicBool = AtomicBool::new(false);
static SCRATCH: OnceLock<PathBuf> = OnceLock::new();

/// Allows the process to re-execute itself if sled panics on a damaged file. Only for a process that runs
/// one node and nothing else.
pub fn allow_restart() {
    MAY_RESTART.store(true, Ordering::Relaxed);
}

/// Like [`allow_restart`], for a process that opens one database, a copy below `scratch`. A restart
/// removes that directory first.
pub fn allow_restart_with_copy(scratch: &Path) {
    SCRATCH.get_or_init(|| scratch.to_owned());
    allow_restart();
}

/// Runs `open` on the database in `path`. Turns a panic of sled into an error, or into a
/// restart or exit of the process.
pub(super) fn guard<T>(path: &Path, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let unreadable = env::var(UNREADABLE).ok();
    if unreadable.is_some() && unreadable == file_id(path) {
        return Err(io::Error::other(REASON));
    }
    let may_restart = MAY_RESTART.load(Ordering::Relaxed) && unreadable.is_none();
    let previous_hook = (may_restart || cfg!(panic = "abort")).then(|| {
        let (previous, path) = (panic::take_hook(), path.to_owned());
        panic::set_hook(Box::new(move |panic| {
            if may_restart && let (Some(id), Ok(program)) = (file_id(&path), env::current_exe()) {
                let cause = panic.payload_as_str();
                warn!(path = %path.display(), cause, "cannot read the metadata log; restarting");
                if let Some(scratch) = SCRATCH.get() {
                    let _ = fs::remove_dir_all(scratch);
                }
                let mut again = Command::new(program);
                let error = again.args(env::args_os().skip(1)).env(UNREADABLE, id).exec();
                warn!(%error, "cannot restart");
            }
            error!("{}", Error::damaged(&path, REASON));
            process::exit(1);
        }));
        previous
    });
    let opened = panic::catch_unwind(AssertUnwindSafe(open));
    if let Some(hook) = previous_hook {
        panic::set_hook(hook);
    }
    opened.unwrap_or_else(|_| Err(io::Error::other(REASON)))
}

/// Identifies the data file across a restart; the id changes once the file is replaced. A scratch copy has a fixed id,
/// because it is made again after the restart, with the same damage.
fn file_id(path: &Path) -> Option<String> {
    if SCRATCH.get().is_some() {
        return Some("copy".to_owned());
    }
    let file = fs::metadata(path.join(DATA_FILE)).ok()?;
    Some(format!("{}-{}.{}", file.ino(), file.mtime(), file.mtime_nsec()))
}
