//! In page-cache durability mode, starts writing appended bytes to the disk in fixed-size steps, without an fsync.
//!
//! Otherwise the kernel accumulates gigabytes of dirty pages, and recovery after a crash, a clean stop and every other
//! fsync would wait for them.

use std::ops::Range;
use std::sync::{Arc, Weak};

use super::fs;
use super::log_dir::LogDir;
use super::segment::Segment;

const STEP: u64 = 8 << 20;

/// A byte range of a segment that is completely written and can be written back to the disk.
pub(super) struct Step {
    segment: Weak<Segment>,
    range: Range<u64>,
}

/// The byte range of a segment file that an append of `appended` bytes has made ready for write-back, in whole chunks
/// of `STEP` bytes. `size` is the file size after the append.
fn completed(size: u64, appended: u64) -> Range<u64> {
    size.saturating_sub(appended) / STEP * STEP..size / STEP * STEP
}

pub(super) fn on_appended(dir: &LogDir, active: &Arc<Segment>, appended: usize) {
    let range = completed(active.size(), appended as u64);
    if !range.is_empty() {
        let step = Step { segment: Arc::downgrade(active), range };
        dir.chores.add(|chores| chores.write_backs.push_back(step));
    }
}

/// Starts the write-back of one queued range. The call blocks while the disk's queue is full, so it handles only one
/// range and lets other housekeeping run in between.
pub(super) fn start_next(dir: &LogDir) {
    let Some(Step { segment, range }) = dir.chores.work.lock().write_backs.pop_front() else {
        return;
    };
    if let Some(file) = segment.upgrade().and_then(|it| it.find_open_file())
        && dir.offline().is_none()
    {
        fs::start_write_back(&file, range);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_is_written_back_once_when_it_is_complete() {
        assert!(completed(STEP - 1, 100).is_empty());
        assert_eq!(completed(STEP, 1), 0..STEP);
        assert!(completed(STEP + 100, 100).is_empty());
        assert_eq!(completed(3 * STEP + 100, 2 * STEP), STEP..3 * STEP);
        assert!(completed(100, STEP).is_empty(), "the append rolled the segment");
    }
}
