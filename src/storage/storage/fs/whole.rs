//! Decides when one `syncfs` is a safe and cheaper way to make many files durable.
//!
//! `syncfs` needs one flush of the disk's cache instead of one for every few files, but it also waits for other
//! programs' writes.

use std::fs::File;
use std::path::Path;

/// How many dirty bytes of the whole machine a `syncfs` may have to wait for, per file to be synced. `UNWRITTEN_MAX`
/// caps the total.
const UNWRITTEN_PER_FILE: u64 = 256 << 10;
const UNWRITTEN_MAX: u64 = 64 << 20;

/// Whether a successful `syncfs` on this directory means that its files are durable: on ext4 and XFS, with a recent kernel.
///
/// Elsewhere the call may not reach the disk (FUSE), or may fail because another program ran out of space (btrfs).
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(super) fn trusts_syncfs(dir: &File) -> bool {
    const EXT4: rustix::fs::FsWord = 0xef53;
    const XFS: rustix::fs::FsWord = 0x5846_5342;
    super::syncfs_reports_errors(&rustix::system::uname().release().to_string_lossy())
        && rustix::fs::fstatfs(dir).is_ok_and(|it| matches!(it.f_type, EXT4 | XFS))
}

/// Opens `dir` for `syncfs`. `None` if `syncfs` is not reliable there. The descriptor must not be shared, because a
/// failed write is reported to it only once.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(in super::super) fn open_file_system(dir: &Path) -> Option<File> {
    File::open(dir).ok().filter(trusts_syncfs)
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(in super::super) fn open_file_system(_dir: &Path) -> Option<File> {
    None
}

/// Returns true if the machine has so few dirty pages that a `syncfs` is cheap compared with syncing `files` files one
/// by one.
pub(in super::super) fn is_little_unwritten(files: usize) -> bool {
    std::fs::read_to_string("/proc/meminfo").is_ok_and(|meminfo| is_little(&meminfo, files))
}

fn is_little(meminfo: &str, files: usize) -> bool {
    let bytes = |name: &str| -> Option<u64> {
        let value = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        Some(u64::from(value.strip_suffix("kB")?.trim().parse::<u32>().ok()?) << 10)
    };
    let limit = (files as u64 * UNWRITTEN_PER_FILE).min(UNWRITTEN_MAX);
    // The round itself is dirty, so 0 comes from a sandbox that does not count.
    let unwritten = bytes("Dirty:").zip(bytes("Writeback:"));
    unwritten.is_some_and(|(dirty, under_way)| (1..=limit).contains(&(dirty + under_way)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(all(target_os = "linux", not(feature = "simulation")))]
    #[test]
    fn no_caller_gets_a_syncfs_on_another_file_system() {
        let path = Path::new("/dev");
        assert!(!super::super::sync_file_system(&File::open(path).unwrap(), path).unwrap());
    }

    #[test]
    fn a_round_does_not_wait_for_much_more_than_its_own_writes() {
        let meminfo = |dirty: u32, under_way: u32| {
            format!("WritebackTmp: 999999 kB\nDirty:  {dirty} kB\nWriteback:  {under_way} kB\n")
        };
        assert!(is_little(&meminfo(20_000, 5_600), 100));
        assert!(!is_little(&meminfo(20_000, 5_601), 100));
        assert!(!is_little(&meminfo(70_000, 0), 10_000));
        assert!(!is_little(&meminfo(0, 0), 100));
        assert!(!is_little("Dirty: 4 kB\n", 100));
    }
}
