//! The host checks of `kontiki doctor`: the kernel, resource limits, and a node's settings and
//! disks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

use super::{Finding, Status, security};
use crate::cli::error::Failure;
use crate::cli::server::SettingsArgs;
use crate::config::{Config, Summary, Topology, check_start};
use crate::metadata::config::Durability;
use crate::storage::Space;
use crate::types::time;

/// The default of `max.connections`.
const CONNECTIONS_DEFAULT: usize = 10_000;
const SYNCS: usize = 9;
const SYNC_SLOW: Duration = Duration::from_millis(20);

/// Runs the host checks. Also returns the node's listener topology, if valid settings were given.
pub(super) fn check(settings: &SettingsArgs) -> Result<(Vec<Finding>, Option<Topology>), Failure> {
    let (review, loaded) = settings.review()?;
    // Variables may describe a node without any flag.
    let summary = loaded.as_ref().ok().map(Summary::of);
    let connections = summary.as_ref().map_or(CONNECTIONS_DEFAULT, |it| it.connections_max);
    let mut findings = vec![open_files(getrlimit(Resource::Nofile).maximum, connections)];
    let proc = |name: &str| fs::read_to_string(Path::new("/proc").join(name)).ok();
    findings.extend(proc("sys/kernel/osrelease").map(|release| kernel(release.trim())));
    let swappiness = proc("sys/vm/swappiness").and_then(|it| it.trim().parse().ok());
    findings.extend(proc("swaps").zip(swappiness).map(|(swaps, value)| swap(&swaps, value)));
    match (&summary, &loaded) {
        (Some(node), Ok(config)) => {
            findings.extend(node_settings(config, node, review.warnings));
            findings.extend(security::check(node));
            findings.extend(disks(node, &proc("self/mounts").unwrap_or_default()));
        }
        (None, Err(problems)) if !settings.is_empty() => {
            let problem = |text| Finding::new("settings", Status::Problem, text);
            findings.extend(problems.0.iter().map(problem));
        }
        _ => findings.push(
            Finding::ok("settings", "no node's settings were given, so no disk was checked")
                .advising(Status::Skipped, "on a node, run `kontiki doctor FILE`"),
        ),
    }
    Ok((findings, summary.map(|it| it.topology)))
}

/// Checks the hard limit on open files. A node raises its soft limit to the hard one, and gives
/// clients at most half of it.
fn open_files(hard_limit: Option<u64>, connections: usize) -> Finding {
    let wanted = (2 * connections as u64).max(4096);
    let shown = hard_limit.map_or("unlimited".to_owned(), |limit| limit.to_string());
    Finding::ok("open-files", format!("the hard limit of this shell is {shown}")).warn_if(
        hard_limit.is_some_and(|limit| limit < wanted),
        format!(
            "allow the node at least {wanted} for max.connections={connections}: LimitNOFILE in systemd, or `ulimit -n`"
        ),
    )
}

fn kernel(release: &str) -> Finding {
    let mut numbers = release.split(['.', '-']).map(|it| it.parse().unwrap_or(0_u32));
    Finding::ok("kernel", format!("Linux {release}")).warn_if(
        (numbers.next(), numbers.next()) < (Some(5), Some(17)),
        "use Linux 5.17 or later: before that, syncfs hides write errors, so each file is synced separately",
    )
}

/// Warns if swap is on and `swappiness` is high. `swaps` is the text of `/proc/swaps`: a heading,
/// and a line per device.
fn swap(swaps: &str, swappiness: u32) -> Finding {
    if swaps.lines().count() < 2 {
        return Finding::ok("swap", "no swap");
    }
    Finding::ok("swap", format!("swap is on, with vm.swappiness={swappiness}")).warn_if(
        swappiness > 10,
        "run `sysctl vm.swappiness=1`: a node that is swapped out misses heartbeats",
    )
}

fn node_settings(config: &Config, node: &Summary, mut warnings: Vec<String>) -> Vec<Finding> {
    let start = match check_start(config, &mut warnings) {
        Ok(()) => Finding::ok("settings", format!("node {} can start", node.node_id)),
        Err(problem) => Finding::new("settings", Status::Problem, problem),
    };
    let durability = (node.durability == Durability::PageCache).then(|| {
        Finding::ok("settings", "writes are acknowledged before they are on disk").advising(
            Status::Warning,
            "set log.durability=fsync if all replicas can lose power at once",
        )
    });
    let warnings = warnings.into_iter().map(|it| Finding::new("settings", Status::Warning, it));
    [start].into_iter().chain(warnings).chain(durability).collect()
}

/// Checks the type, free space and sync latency of each file system that holds a log or metadata
/// directory.
fn disks(node: &Summary, mounts: &str) -> Vec<Finding> {
    let (mut devices, mut findings) = (Vec::new(), Vec::new());
    for dir in node.log_dirs.iter().chain([&node.metadata_dir]) {
        let shown = dir.display();
        let (existing, device) = match nearest_existing(dir) {
            Ok(found) => found,
            Err(error) => {
                let found = format!("{shown}: {error}");
                findings.push(Finding::new("file-system", Status::Problem, found));
                continue;
            }
        };
        if devices.contains(&device) {
            continue;
        }
        devices.push(device);
        findings.extend(mount_type(mounts, &existing).map(|kind| file_system(dir, kind)));
        findings.extend(Space::of(&existing).map(|it| space(dir, it, node.log_dirs_min_free)));
        findings.push(match median_sync(&existing) {
            Ok(took) => Finding::ok("sync", format!("{shown}: a sync takes {took:.1?}")).warn_if(
                took > SYNC_SLOW,
                "use an SSD, or take other load off the disk: writes and elections wait for syncs",
            ),
            Err(error) => {
                Finding::new("sync", Status::Skipped, format!("{shown}: cannot test: {error}"))
            }
        });
    }
    findings
}

/// Returns `dir`, or its nearest existing ancestor if `dir` does not exist yet, together with its
/// device number.
fn nearest_existing(dir: &Path) -> io::Result<(PathBuf, u64)> {
    let absolute = std::path::absolute(dir)?;
    let existing = absolute.ancestors().find(|it| !matches!(it.try_exists(), Ok(false)));
    let existing = existing.ok_or(io::ErrorKind::NotFound)?.canonicalize()?;
    let device = existing.metadata()?.dev();
    Ok((existing, device))
}

/// The type of the innermost mount that holds `path`. `mounts` is `/proc/self/mounts`.
fn mount_type<'a>(mounts: &'a str, path: &Path) -> Option<&'a str> {
    let holding = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?.replace("\\040", " "), fields.next()?);
        path.starts_with(&point).then_some((point.len(), kind))
    });
    // Of mounts at one point, the last is on top.
    holding.max_by_key(|(length, _)| *length).map(|(_, kind)| kind)
}

fn file_system(dir: &Path, kind: &str) -> Finding {
    let finding = Finding::ok("file-system", format!("{} is on {kind}", dir.display()));
    match kind {
        "tmpfs" | "ramfs" => finding
            .advising(Status::Problem, "move it to a disk: this file system is lost at a reboot"),
        "overlay" => finding
            .advising(Status::Warning, "mount a volume there: it is deleted with the container"),
        _ => finding.warn_if(
            ["nfs", "cifs", "smb", "fuse", "9p"].iter().any(|it| kind.starts_with(it)),
            "use ext4 or XFS on a block device: a network or FUSE file system may not honour syncs and locks",
        ),
    }
}

fn space(dir: &Path, Space { free, total }: Space, min_free: Option<u64>) -> Finding {
    const ADVICE: &str = "add space, lower retention.bytes or retention.ms, or move partitions";
    let percent = u128::from(free) * 100 / u128::from(total.max(1));
    let found = format!("{}: {} MiB free ({percent}%)", dir.display(), free >> 20);
    let finding = Finding::ok("disk-space", found);
    if free <= Space::floor(total, min_free) {
        let advice = format!("writes are refused below log.dirs.min.free; {ADVICE}");
        return finding.advising(Status::Problem, advice);
    }
    finding.warn_if(percent < 15, ADVICE)
}

fn median_sync(dir: &Path) -> io::Result<Duration> {
    let (file, mut times) = (unnamed_file(dir)?, Vec::new());
    for position in (0..).step_by(4096).take(SYNCS) {
        let start = time::now();
        file.write_all_at(&[1; 4096], position)?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort();
    Ok(times[SYNCS / 2])
}

/// Creates an unnamed temporary file in `dir`. A named file could be left behind, or be seen by a
/// running node.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn unnamed_file(dir: &Path) -> io::Result<File> {
    use rustix::fs::{Mode, OFlags};
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(dir, flags, Mode::RUSR | Mode::WUSR)?.into())
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn unnamed_file(_: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::Status::{Ok, Problem, Warning};
    use super::*;

    #[test]
    fn limits_and_kernels_are_judged() {
        let limits = [Some(1024), Some(20_000), None].map(|it| open_files(it, 10_000).status);
        assert_eq!(limits, [Warning, Ok, Ok]);
        let kernels = ["5.15.0-1", "5.17.0", "6.1.0-6-amd64"].map(|it| kernel(it).status);
        assert_eq!(kernels, [Warning, Ok, Ok]);
        let swaps = [("heading\n", 60), ("heading\n/swap\n", 60), ("heading\n/swap\n", 1)];
        assert_eq!(swaps.map(|(swaps, value)| swap(swaps, value).status), [Ok, Warning, Ok]);
    }

    #[test]
    fn a_directory_is_judged_by_its_innermost_mount() {
        let mounts = "a / overlay rw 0 0\nb /data ext4 rw 0 0\nc /data/my\\040nas nfs4 rw 0 0\n\
                      d /run xfs rw 0 0\ne /run tmpfs rw 0 0\n";
        let judge = |path: &str| {
            let path = Path::new(path);
            file_system(path, mount_type(mounts, path).unwrap()).status
        };
        let found = ["/data/logs", "/database", "/data/my nas/logs", "/run/k"].map(judge);
        assert_eq!(found, [Ok, Warning, Warning, Problem]);
    }

    #[test]
    fn a_disk_is_a_problem_once_it_refuses_writes() {
        let judge = |free| space(Path::new("/d"), Space { free, total: 100 << 30 }, None).status;
        assert_eq!([15 << 30, 14 << 30, 200 << 20].map(judge), [Ok, Warning, Problem]);
    }
}
