//! Tests of tiered storage, with a directory as the bucket.

mod backlog;
mod backups;
mod conditions;
mod copies;
mod damage;
mod duties;
mod failures;
mod first_upload;
mod forgotten;
mod last_copy;
mod one_object;
mod partial_backups;
mod readers;
mod rebuilding;
mod store_faults;
mod upstream_bugs;

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::harness::{Cluster, eventually, kontiki};

const URL: &str = "remote.storage.url";
const SETTINGS: [(&str, &str); 5] = [
    ("log.retention.check.interval.ms", "50"),
    ("remote.log.manager.task.interval.ms", "50"),
    ("remote.log.delete.delay.ms", "100"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// A test cluster and its bucket, usually with a tiered topic `t` that evicts its records as soon as they
/// are uploaded.
struct Site {
    cluster: Cluster,
    bucket: PathBuf,
}

fn lines(numbers: Range<u32>) -> String {
    numbers.fold(String::new(), |text, number| text + &number.to_string() + "\n")
}

pub(crate) fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    paths.flat_map(|it| if it.is_dir() { files(&it) } else { BTreeSet::from([it]) }).collect()
}

/// Replaces an object atomically, as an object store does. With `fs::write`, the brokers could see an empty
/// object.
fn put(object: &Path, bytes: impl AsRef<[u8]>) {
    let file = tempfile::NamedTempFile::new().expect("created");
    fs::write(&file, bytes).expect("written");
    file.persist(object).expect("renamed");
}

impl Site {
    async fn start(configs: &str) -> Self {
        let site = Self::without_topic(&[]).await;
        site.create(configs);
        site
    }

    /// Starts a cluster with a bucket but no topic. `settings` may override the bucket's URL.
    async fn without_topic(settings: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::prepare(&SETTINGS, |_| Vec::new()).await;
        let bucket = cluster.directory().join("bucket");
        fs::create_dir(&bucket).expect("created");
        for id in cluster.ids() {
            cluster.node(id).set(URL, &format!("file://{}", bucket.display()));
            settings.iter().for_each(|(key, value)| cluster.node(id).set(key, value));
        }
        let mut site = Self { cluster, bucket };
        site.start_all().await;
        site
    }

    fn create(&self, configs: &str) {
        let partitions = if configs.contains("--partitions") { "" } else { "--partitions 1 " };
        let tiered = "--config remote.storage.enable=true --config local.retention.ms=0";
        self.run(format!("topic create t {partitions}{tiered} {configs}").trim_end());
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.attempt(&format!("{line} --output json"), "").1)
            .unwrap_or_default()
    }

    /// Repeats a command until `holds` is true for its JSON output, and returns that output.
    async fn until_printed(&self, line: &str, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(line, || async {
            let printed = self.json(line);
            if holds(&printed) { Ok(printed) } else { Err(printed.to_string()) }
        })
        .await
    }

    async fn until_swept(&self) {
        self.until_printed("tier check t", |it| {
            it["partitions"][0]["unreferenced"] == 0 && it["partitions"][0]["problem"].is_null()
        })
        .await;
    }

    fn lead_by(&self, order: &str) {
        self.run(&format!("partition move t 0 --to {order}"));
        self.run("partition status --wait");
        self.run("partition elect t");
    }

    async fn start_all(&mut self) {
        self.cluster.ids().into_iter().for_each(|id| self.cluster.launch(id));
        self.cluster.ready().await;
    }

    async fn stop_all(&mut self) {
        for id in self.cluster.ids() {
            self.cluster.stop(id).await;
        }
    }

    fn data(&self, id: i32) -> PathBuf {
        self.cluster.directory().join(format!("node-{id}"))
    }

    /// Runs `kontiki` with the space-separated arguments in `line`. Returns the exit code, and stdout or, if
    /// that is empty, stderr.
    fn attempt(&self, line: &str, input: &str) -> (i32, String) {
        let path = self.cluster.directory().join("input");
        fs::write(&path, input).expect("written");
        let mut command = kontiki();
        command.args(line.split(' ')).env("KONTIKI_BOOTSTRAP", self.cluster.bootstrap().join(","));
        let output =
            command.stdin(fs::File::open(path).expect("opened")).output().expect("started");
        let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        (output.status.code().expect("it exits"), String::from_utf8(text).expect("text"))
    }

    fn run(&self, line: &str) -> String {
        let (code, text) = self.attempt(line, "");
        assert_eq!(code, 0, "{line}: {text}");
        text
    }

    fn produce(&self, numbers: Range<u32>) {
        let (code, text) = self.attempt("produce t", &lines(numbers));
        assert_eq!(code, 0, "{text}");
    }

    fn assert_has(&self, numbers: Range<u32>) {
        assert_eq!(self.run("consume t --until-end"), lines(numbers));
    }

    /// Waits until `holds` is true for the first partition in `tier describe t`, and returns that row.
    async fn until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(what, || async {
            let text = self.attempt("tier describe t --output json", "").1;
            let row = serde_json::from_str::<Value>(&text).map(|it| it["partitions"][0].clone());
            row.ok().filter(&holds).ok_or(text)
        })
        .await
    }

    async fn until_repaired(&self) {
        eventually("it is repaired", || async {
            let (code, text) = self.attempt("tier repair t", "");
            if code == 0 { Ok(()) } else { Err(text) }
        })
        .await;
    }

    async fn until_evicted(&self, end: u32) -> Value {
        self.until("the leader has no records", |it| it["local_start_offset"] == end).await
    }

    async fn write(&self, numbers: Range<u32>) {
        self.produce(numbers.clone());
        self.until_evicted(numbers.end).await;
    }

    fn objects(&self, extension: &str) -> Vec<PathBuf> {
        let is_wanted = |it: &PathBuf| it.extension().is_some_and(|it| it == extension);
        files(&self.bucket).into_iter().filter(is_wanted).collect()
    }

    async fn until_no_objects(&self) {
        eventually("the objects are deleted", || async {
            let left = [self.objects("data"), self.objects("root")].concat();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_outlive_every_local_copy_and_go_with_a_trim() {
    let mut site = Site::start("").await;
    site.write(0..100).await;
    site.write(100..200).await;
    // The only replica is one that has never had the records.
    site.cluster.stop(1).await;
    fs::remove_dir_all(site.data(1)).unwrap();
    site.cluster.restart(1).await;
    site.cluster.in_sync().await;
    site.run("partition move t 0 --to 1");
    site.run("partition status --wait");
    site.assert_has(0..200);
    site.run("topic trim t --to 150");
    site.stop_all().await;
    site.start_all().await;
    site.assert_has(150..200);
    site.run("topic trim t --to end");
    site.until_no_objects().await;
    site.write(200..210).await;
    site.assert_has(200..210);
    site.run("topic delete --yes t");
    assert!(!site.objects("root").is_empty());
    site.run("topic purge t --yes");
    site.until_no_objects().await;
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_leave_only_the_current_root_in_the_cache() {
    let site = Site::start("").await;
    for from in 0..10 {
        site.write(from..from + 1).await;
    }
    site.until_swept().await;
    let root = fs::metadata(site.objects("root").remove(0)).unwrap().len();
    let cached = site.cluster.ids().into_iter().map(|id| {
        let metrics = site.cluster.get(id, "/metrics").unwrap().body;
        let bytes = metrics.lines().find_map(|it| it.strip_prefix("kontiki_tier_cache_bytes "));
        bytes.unwrap().parse::<u64>().unwrap()
    });
    let cached: u64 = cached.sum();
    assert!((root..4 * root).contains(&cached), "{cached} bytes for a root of {root}");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn turning_tiering_off_needs_a_confirmation_and_deletes_the_objects() {
    let site = Site::start("").await;
    site.write(0..10).await;
    site.run("topic config --yes t --set remote.log.copy.disable=true --unset local.retention.ms");
    site.produce(10..20);
    let (code, text) = site.attempt("topic config --yes t --set remote.storage.enable=false", "");
    assert!(code == 1 && text.contains("remote.log.delete.on.disable=true"), "{text}");
    assert_eq!(site.attempt("tier reset", "").0, 1);
    site.assert_has(0..20);
    site.run(
        "topic config --yes t --set remote.storage.enable=false --set remote.log.delete.on.disable=true",
    );
    site.until_no_objects().await;
    site.assert_has(10..20);
    assert!(site.attempt("tier describe t", "").1.contains("is not tiered"));
    site.run("tier reset");
    site.cluster.finish();
}
