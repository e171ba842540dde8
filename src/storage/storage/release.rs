//! Frees the disk space of deleted segments in small steps, before they are unlinked.
//!
//! Unlinking a large file frees all its blocks at once. On a file system mounted with `discard`, every sync then waits
//! behind those discards.
//!
//! Invariant: a file is shortened only if it is named as deleted, has no other link, and is not open anywhere.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use super::fs;
use super::ownership::{Contents, is_log_file, parse_put_away};
use super::room::Space;

/// Files smaller than this are unlinked at once, without being shortened in steps.
const SIZE_MIN: u64 = 256 << 10;
/// If less than 1/`FREE_SHARE_MIN` of the disk is free, files are removed without pauses, because space matters more
/// than latency.
const FREE_SHARE_MIN: u64 = 10;
/// Pairs of a delay and a factor. While a removal is overdue by less than the delay, each step is followed by a pause
/// of the factor times the step's duration.
const PACES: [(Duration, u32); 2] = [(Duration::from_secs(60), 8), (Duration::from_secs(300), 1)];

/// Deleted files are freed in small truncation steps. Returns the pause after one step, as a multiple of the step's
/// duration. `None` if the removal is too far overdue, or the disk too full, to pause.
pub(super) fn pause_factor(overdue: Duration, space: Space) -> Option<u32> {
    let pace = PACES.iter().find(|(limit, _)| overdue < *limit);
    pace.map(|(_, factor)| *factor).filter(|_| space.free >= space.total / FREE_SHARE_MIN)
}

/// Frees some disk space of the deleted segment or partition directory at `path`, by truncating one file a little.
/// Returns false if only unlinking is left.
pub(super) fn step(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if is_log_file(path) && name.ends_with(".deleted") {
        return shorten(path);
    }
    parse_put_away(name, "delete").is_some()
        && !path.is_symlink()
        && Contents::list(path).is_ok_and(|files| files.own.iter().any(|file| shorten(file)))
}

/// The largest size of a page cache folio on Linux: a huge page, but at most 2,048 pages. Files are truncated at
/// multiples of it, because a cut within a folio would zero bytes that `sendfile` has queued on a socket.
fn folio_size_max(page_size: u64) -> u64 {
    page_size * (page_size / 8).min(2048)
}

fn shorten(path: &Path) -> bool {
    let Ok(found) = path.symlink_metadata() else { return false };
    if !found.is_file() || found.nlink() != 1 || found.len() < SIZE_MIN {
        return false;
    }
    let step = folio_size_max(rustix::param::page_size() as u64);
    let size = (found.len() - 1) / step * step;
    // After an error, the unlink reports what matters.
    fs::open(path)
        .is_ok_and(|file| fs::take_lease(&file) && fs::truncate(&file, path, size).is_ok())
}

#[cfg(all(target_os = "linux", not(feature = "portable"), not(feature = "simulation")))]
#[cfg(test)]
mod tests {
    use std::fs::{File, create_dir, hard_link, write};
    use std::os::unix::fs::symlink;
    use std::path::PathBuf;

    use super::*;
    use crate::storage::tests::test_support::wait_until;

    const SEGMENT: &str = "00000000000000000000.log";
    const DELETED: &str = "t-0.0123456789abcdef0123456789abcdef-delete";

    fn step_size() -> u64 {
        folio_size_max(rustix::param::page_size() as u64)
    }

    #[test]
    fn steps_grow_with_the_page_size() {
        assert_eq!([4, 16, 64].map(|kib| folio_size_max(kib << 10) >> 20), [2, 32, 128]);
    }

    fn large(path: PathBuf) -> PathBuf {
        write(&path, vec![1; (2 * step_size() + 5).try_into().unwrap()]).unwrap();
        path
    }

    fn size(path: &Path) -> u64 {
        path.metadata().unwrap().len()
    }

    #[test]
    fn deleted_segments_and_partitions_shrink_step_by_step() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join(DELETED);
        create_dir(&dir).unwrap();
        let (inner, foreign) = (large(dir.join(SEGMENT)), large(dir.join("notes.txt")));
        let single = large(temp.path().join(format!("{SEGMENT}.deleted")));
        for (doomed, file) in [(&dir, &inner), (&single, &single)] {
            for left in [2 * step_size(), step_size(), 0] {
                // A process that another test forks holds a copy of each descriptor for a moment.
                wait_until("a step is taken", || step(doomed));
                assert_eq!(size(file), left);
            }
            assert!(!step(doomed));
        }
        assert_eq!(size(&foreign), 2 * step_size() + 5);
    }

    #[test]
    fn a_file_that_is_still_reachable_keeps_its_bytes() {
        let temp = tempfile::tempdir().unwrap();
        let [deleted, kept, live, link] = [&format!("{SEGMENT}.deleted"), "kept", "t-0", DELETED]
            .map(|name| temp.path().join(name));
        let reader = File::open(large(deleted.clone())).unwrap();
        assert!(!step(&deleted), "it is open");
        drop(reader);
        hard_link(&deleted, &kept).unwrap();
        assert!(!step(&deleted), "a backup links to it");
        std::fs::remove_file(&deleted).unwrap();
        symlink(&kept, &deleted).unwrap();
        assert!(!step(&deleted), "it is a symbolic link");
        assert_eq!(size(&kept), 2 * step_size() + 5);

        create_dir(&live).unwrap();
        let segment = large(live.join(SEGMENT));
        symlink(&live, &link).unwrap();
        assert!(!step(&live) && !step(&segment) && !step(&link));
        assert_eq!(size(&segment), 2 * step_size() + 5);
    }

    #[test]
    fn a_backlog_or_a_full_disk_ends_the_pauses() {
        let factor =
            |seconds, free| pause_factor(Duration::from_secs(seconds), Space { free, total: 100 });
        assert_eq!([factor(0, 10), factor(60, 10)], [Some(8), Some(1)]);
        assert_eq!([factor(300, 90), factor(0, 9)], [None, None]);
    }
}
