//! Tests nodes whose only disk is filled by another program, which takes the last block and inode, and then whatever is freed.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kontiki::client::OffsetQuery;
use rustix::fs::{FallocateFlags, fallocate};

use crate::POSSIBLE;
use crate::disks::{Disks, command};
use crate::harness::{Cluster, eventually, kontiki};
use crate::volume::Volume;
use crate::workload::write;

const RECORDS: i64 = 6;
/// The record size at which two records fill a segment of 1 MiB.
const RECORD_SIZE: usize = 500_000;

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "this machine cannot do {command:?}: {problem}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Creates a volume, and formats it with the command `mkfs`. Its size is 300 MiB, which XFS needs.
fn volume(mkfs: &[&str]) -> Volume {
    let volume = Volume::new(300, "defaults", None).expect(POSSIBLE);
    let device = run(Command::new("findmnt").args(["-no", "SOURCE"]).arg(volume.path()));
    volume.unmount().expect(POSSIBLE);
    run(Command::new(mkfs[0]).args(&mkfs[1..]).arg(&device));
    run(Command::new("mount").arg(&device).arg(volume.path()));
    volume
}

/// The program that fills the disks. It stops when dropped, and leaves its files behind.
struct Greedy {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Greedy {
    /// Starts filling the disks of the nodes `ids`. They are full when this returns.
    fn start(disks: &Disks, ids: &[i32], takes_blocks: bool) -> Self {
        let mut hoards = Vec::from_iter(ids.iter().map(|id| Hoard::new(hoard_path(disks, *id))));
        let mut take = move || hoards.iter_mut().for_each(|hoard| hoard.take(takes_blocks));
        take();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                take();
                thread::sleep(Duration::from_millis(1));
            }
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Greedy {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().into_iter().for_each(|thread| drop(thread.join()));
    }
}

fn hoard_path(disks: &Disks, id: i32) -> PathBuf {
    disks.volume(id).path().join("hoard")
}

struct Hoard {
    path: PathBuf,
    filler: File,
    size: u64,
    files: u32,
}

impl Hoard {
    fn new(path: PathBuf) -> Self {
        fs::create_dir(&path).expect(POSSIBLE);
        let filler = File::create(path.join("filler")).expect(POSSIBLE);
        Self { path, filler, size: 0, files: 0 }
    }

    fn take(&mut self, takes_blocks: bool) {
        // Inodes first: names need blocks. On XFS, inodes end when the blocks do.
        let free_inodes = || rustix::fs::statvfs(&self.path).map_or(0, |disk| disk.f_favail);
        while free_inodes() < 1000 && File::create(self.path.join(self.files.to_string())).is_ok() {
            self.files += 1;
        }
        for step in [1 << 20, 1 << 10].into_iter().filter(|_| takes_blocks) {
            while fallocate(&self.filler, FallocateFlags::empty(), self.size, step).is_ok() {
                self.size += step;
            }
        }
    }
}

/// The disk space used by all partition directories of `topic`, including those marked as deleted.
fn used(logs: &Path, topic: &str) -> u64 {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    // Until it is purged, a deleted topic has a hidden name.
    let is_wanted = |name: &str| name.starts_with(topic) || name.starts_with('~');
    let dirs = entries(logs).filter(|it| is_wanted(&it.file_name().to_string_lossy()));
    let files = dirs.flat_map(|dir| entries(&dir.path()));
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}

async fn await_records_left(disks: &Disks, topic: &str, records: u64) {
    for id in disks.cluster.ids() {
        let logs = disks.volume(id).path().join("kontiki/logs");
        let start = kontiki_protocol::types::time::now();
        eventually(&format!("node {id} frees the space of {topic}"), || async {
            let found = used(&logs, topic) / RECORD_SIZE as u64;
            assert!(start.elapsed() < Duration::from_secs(50), "node {id} has {found} of {topic}");
            if found <= records { Ok(()) } else { Err(format!("{found} records")) }
        })
        .await;
    }
}

async fn assert_contents(cluster: &Cluster) {
    let client = cluster.client().await;
    for (topic, start) in [("kept", 0), ("emptied", RECORDS), ("trimmed", 4), ("expired", RECORDS)]
    {
        for (query, expected) in [(OffsetQuery::Earliest, start), (OffsetQuery::Latest, RECORDS)] {
            let found = eventually("the offsets are known", || async {
                client.offsets(topic, query).await.map_err(|error| error.to_string())
            });
            assert_eq!(found.await[&0].offset, expected, "{topic}");
        }
    }
    let mut consume = kontiki();
    consume.args(["consume", "kept", "--count", &RECORDS.to_string()]);
    let read = consume.env("KONTIKI_BOOTSTRAP", &cluster.bootstrap()[0]).output().expect("it runs");
    assert!(read.stdout.len() / RECORD_SIZE >= 6, "{}", String::from_utf8_lossy(&read.stderr));
    let topics = command(cluster, "topic list", 0);
    assert!(topics.contains("made-while-full") && !topics.contains("deleted"), "{topics}");
}

async fn nodes_serve_and_every_remedy_frees_space(mkfs: &[&str], takes_blocks: bool) {
    let mut disks = Disks::whole(|_| volume(mkfs), &[]).await;
    let client = disks.cluster.client().await;
    for topic in ["kept", "emptied", "trimmed", "expired", "deleted"] {
        let segment = if topic == "emptied" { 1 << 30 } else { 1 << 20 };
        command(
            &disks.cluster,
            &format!("topic create {topic} --assign 0=1,2,3 -c segment.bytes={segment}"),
            0,
        );
        for _ in 0..RECORDS {
            eventually("there is room", || write(&client, topic, RECORD_SIZE)).await;
        }
    }
    disks.cluster.in_sync().await;

    let greedy = Greedy::start(&disks, &[1, 2, 3], takes_blocks);
    let assert_warning = || {
        let health = disks.cluster.get(1, "/v1/health").expect("answered").body;
        assert_eq!(health.contains("metadata-disk-full"), takes_blocks, "{health}");
    };
    // Also while no change of the metadata has met the full disk.
    assert_warning();
    command(&disks.cluster, "topic create made-while-full --partitions 200", 0);
    for (remedy, topic, records_left) in [
        ("topic trim emptied --to end", "emptied", 0),
        ("topic trim trimmed --to 4", "trimmed", 2),
        ("topic config --yes expired --set retention.ms=1", "expired", 0),
        ("topic delete deleted --yes", "deleted", 0),
    ] {
        command(&disks.cluster, remedy, 0);
        await_records_left(&disks, topic, records_left).await;
    }
    assert_contents(&disks.cluster).await;
    assert_warning();
    assert!(disks.all_run());

    drop(greedy);
    disks.cluster.ids().into_iter().for_each(|id| disks.cluster.kill(id));
    disks.cluster.ids().into_iter().for_each(|id| disks.cluster.launch(id));
    disks.cluster.ready().await;
    assert_contents(&disks.cluster).await;

    for id in disks.cluster.ids() {
        fs::remove_dir_all(hoard_path(&disks, id)).expect(POSSIBLE);
    }
    let client = disks.cluster.client().await;
    assert_eq!(eventually("it is written", || write(&client, "emptied", 10)).await, RECORDS);
    disks.cluster.in_sync().await;
    disks.cluster.finish();
}

const XFS: [&str; 2] = ["mkfs.xfs", "-qf"];
const EXT4: [&str; 5] = ["mkfs.ext4", "-qF", "-m0", "-N", "512"];

#[tokio::test(flavor = "multi_thread")]
async fn on_ext4_without_blocks_or_inodes() {
    nodes_serve_and_every_remedy_frees_space(&EXT4, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_ext4_without_inodes() {
    nodes_serve_and_every_remedy_frees_space(&EXT4, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_xfs_without_blocks_or_inodes() {
    nodes_serve_and_every_remedy_frees_space(&XFS, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_follower_that_is_behind_the_new_log_start_frees_its_copy() {
    // The nodes with room would keep their deleted files for a minute.
    let settings = [("replica.lag.time.max.ms", "3000"), ("log.segment.delete.delay.ms", "0")];
    let mut disks = Disks::whole(|_| volume(&XFS), &settings).await;
    let client = disks.cluster.client().await;
    command(&disks.cluster, "topic create emptied --assign 0=1,2,3", 0);
    eventually("there is room", || write(&client, "emptied", RECORD_SIZE)).await;
    disks.cluster.in_sync().await;
    let greedy = Greedy::start(&disks, &[3], true);
    for _ in 0..RECORDS {
        eventually("the others have room", || write(&client, "emptied", RECORD_SIZE)).await;
    }
    command(&disks.cluster, "topic trim emptied --to end", 0);
    await_records_left(&disks, "emptied", 0).await;
    drop(greedy);
    fs::remove_dir_all(hoard_path(&disks, 3)).expect(POSSIBLE);
    eventually("it is written", || write(&client, "emptied", 10)).await;
    disks.cluster.in_sync().await;
    disks.cluster.finish();
}
