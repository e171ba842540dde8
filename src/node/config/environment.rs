//! The memory and CPUs that this process may use: the machine's, narrowed by control groups (v1 and v2) and rlimits.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

/// The memory size that is assumed if the system reports none.
const MEMORY_ASSUMED: u64 = 8 << 30;

/// An allowance for thread stacks and buffers that are mapped but mostly untouched. An rlimit counts them; a
/// control group does not.
const MAPPED_UNUSED: u64 = 96 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct Environment {
    pub(super) memory_bytes: u64,
    pub(super) cpus: u64,
    /// The hard limit on open files. A node raises its soft limit to this value.
    pub(super) open_files: u64,
}

impl Environment {
    pub(super) fn detect() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let groups = control_groups(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
        let memory = [
            physical_memory(&read("/proc/meminfo")),
            memory_limit(&groups),
            getrlimit(Resource::Data).current.map(|bytes| bytes.saturating_sub(MAPPED_UNUSED)),
            // Allocator arenas, thread stacks and the binary take address space that holds no data.
            getrlimit(Resource::As).current.map(|bytes| bytes / 2),
        ];
        let whole = std::thread::available_parallelism().map_or(2, |cpus| cpus.get() as u64);
        Self {
            memory_bytes: memory.into_iter().flatten().min().unwrap_or(MEMORY_ASSUMED),
            // The standard library rounds a fractional quota down, which leaves the fraction unused.
            cpus: cpu_quota(&groups).filter(|quota| *quota == whole + 1).unwrap_or(whole),
            open_files: getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX),
        }
    }
}

fn physical_memory(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The directories of this process's control groups and of their visible ancestors, whose limits apply too.
fn control_groups(memberships: &str, mounts: &str) -> Vec<PathBuf> {
    let of_mount = |line: &str| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let (mut mount, mut filesystem) = (mount.split(' '), filesystem.split(' '));
        let (root, mount_point) = (mount.nth(3)?, Path::new(mount.next()?));
        let (kind, options) = (filesystem.next()?, filesystem.nth(1)?);
        let own = memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_mounted = |name| options.split(',').any(|option| option == name);
            let matches = kind == "cgroup2" && controllers.is_empty()
                || kind == "cgroup" && controllers.split(',').any(is_mounted);
            matches.then_some(Path::new(path))
        })?;
        // A container may have only its own group mounted.
        let below = own.strip_prefix(root).unwrap_or(Path::new(""));
        Some(below.ancestors().map(|path| mount_point.join(path)).collect::<Vec<_>>())
    };
    mounts.lines().filter_map(of_mount).flatten().collect()
}

/// The number in field `field` of a control group's file. `None` if it is missing, or is "max" or "-1",
/// which mean unlimited.
fn number(group: &Path, file: &str, field: usize) -> Option<u64> {
    fs::read_to_string(group.join(file)).ok()?.split_whitespace().nth(field)?.parse().ok()
}

fn memory_limit(groups: &[PathBuf]) -> Option<u64> {
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    groups.iter().flat_map(|group| files.map(|file| number(group, file, 0))).flatten().min()
}

/// The lowest CPU quota of the control groups, in CPUs, rounded up. `None` if none has a quota.
fn cpu_quota(groups: &[PathBuf]) -> Option<u64> {
    let quotas = groups.iter().filter_map(|group| {
        let v1 = || number(group, "cpu.cfs_quota_us", 0).zip(number(group, "cpu.cfs_period_us", 0));
        number(group, "cpu.max", 0).zip(number(group, "cpu.max", 1)).or_else(v1)
    });
    quotas.map(|(quota, period)| quota.div_ceil(period.max(1))).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(memberships: &str, mounts: &str, files: &[(&str, &str)]) -> [Option<u64>; 2] {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{content}\n")).unwrap();
        }
        let mounts = mounts.replace("ROOT", root.path().to_str().unwrap());
        let groups = control_groups(memberships, &mounts);
        [memory_limit(&groups), cpu_quota(&groups)]
    }

    #[test]
    fn cgroup_v2_limits_of_ancestors_apply_and_cpus_round_up() {
        let mounts = "30 20 0:26 / ROOT rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        let files = [
            ("pod/memory.max", "536870912"),
            ("pod/cpu.max", "max 100000"),
            ("pod/app/memory.max", "max"),
            ("pod/app/cpu.max", "250000 100000"),
        ];
        assert_eq!(limits("0::/pod/app", mounts, &files), [Some(512 << 20), Some(3)]);
        assert_eq!(limits("0::/other", mounts, &files), [None, None]);
        assert_eq!(limits("0::/", mounts, &[("memory.high", "4096")]), [Some(4096), None]);
    }

    #[test]
    fn cgroup_v1_limits_are_found_in_a_container() {
        let mounts = "31 20 0:27 /docker/a ROOT/memory ro - cgroup cgroup rw,memory\n\
                      32 20 0:28 / ROOT/cpu ro - cgroup cgroup rw,cpu,cpuacct";
        let files = [
            ("memory/memory.limit_in_bytes", "268435456"),
            ("cpu/cpu.cfs_quota_us", "-1"),
            ("cpu/cpu.cfs_period_us", "100000"),
            ("cpu/b/cpu.cfs_quota_us", "150000"),
            ("cpu/b/cpu.cfs_period_us", "100000"),
        ];
        let memberships = "4:memory:/docker/a\n2:cpu,cpuacct:/b\n0::/";
        assert_eq!(limits(memberships, mounts, &files), [Some(256 << 20), Some(2)]);
    }
}
