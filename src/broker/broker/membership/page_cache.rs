//! Identifies the lifetime of the page cache behind the log directories. Unsynced writes survive a process restart, but
//! neither a reboot nor a remount of their volume.

use std::path::{Path, PathBuf};

/// Returns an id that stays the same until the machine reboots or one of `dirs` is remounted. `None` if the operating
/// system does not provide this information.
pub(in crate::broker) fn page_cache_id(dirs: &[PathBuf]) -> Option<String> {
    #[cfg(feature = "simulation")]
    if let Some(machine) = crate::types::simulation::machine() {
        return Some(machine.boots.to_string());
    }
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let mut mounts = dirs.iter().map(|dir| mount_id(dir)).collect::<Option<Vec<_>>>()?;
    mounts.sort_unstable();
    mounts.dedup();
    Some(format!("{} {:08x}", boot_id.trim(), crc32c::crc32c(mounts.join(",").as_bytes())))
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn mount_id(dir: &Path) -> Option<String> {
    use std::os::unix::fs::MetadataExt;

    use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

    /// `STATX_MNT_ID_UNIQUE`, from Linux 6.8 on. Ordinary mount ids are reused.
    const UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);

    // ext4 and XFS create their sysfs entry when the device is mounted. Unlike a mount id, it outlives a container.
    let superblock = || {
        let device = dir.metadata().ok()?.dev();
        let link = format!("/sys/dev/block/{}:{}", major(device), minor(device));
        let block = std::fs::read_link(link).ok()?;
        let entry = |kind: &str| Path::new(kind).join(block.file_name()?).metadata().ok();
        let entry = entry("/sys/fs/ext4").or_else(|| entry("/sys/fs/xfs"))?;
        Some(format!("superblock {}", entry.ino()))
    };
    superblock().or_else(|| {
        let found = statx(CWD, dir, AtFlags::empty(), UNIQUE).ok()?;
        (found.stx_mask & UNIQUE.bits() != 0).then(|| format!("mount {}", found.stx_mnt_id))
    })
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn mount_id(_dir: &Path) -> Option<String> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_stable_and_is_not_shared_with_another_mount() {
        let temp = tempfile::tempdir().unwrap();
        let id = page_cache_id(&[temp.path().to_owned()]);
        assert_eq!(page_cache_id(&[temp.path().join(".")]), id);
        assert!(id.is_none() || page_cache_id(&["/proc".into()]) != id);
        assert_eq!(page_cache_id(&[temp.path().join("missing")]), None);
    }
}
