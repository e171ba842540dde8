//! Keeps the files that hold records from other local users.

use rustix::fs::Mode;
use rustix::process::umask;

/// Makes the files and directories that this process creates inaccessible to users outside its group. A stricter umask
/// stays.
pub(super) fn close_to_others() {
    let present = umask(Mode::RWXG | Mode::RWXO);
    umask(present | Mode::RWXO);
}
