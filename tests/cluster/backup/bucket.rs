//! Tests backups to a mock bucket with injected faults. `make bucket-test` tests backups against
//! third-party object stores.

use std::fs;
use std::process::Stdio;

use kontiki::client::NewTopic;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::site::{Server, Site};
use crate::fake_bucket::{FakeBucket, Fault, KEY_ID};
use crate::harness::{Ports, eventually, kontiki};

pub(super) const AT: &str = "s3://b/prod --bucket-config s3";
pub(super) const SECRET: &str = "made-up-secret";
const AWAY: Fault = Fault::Refuse(503, "SlowDown");

/// A cluster with the topic `t`, and a bucket whose settings are in the file `s3`.
pub(super) struct Stage {
    pub(super) site: Site,
    pub(super) source: Server,
    pub(super) bucket: FakeBucket,
}

impl Stage {
    pub(super) async fn new(retries: usize) -> Self {
        let stage = Self {
            site: Site::new(),
            source: Server::start(&[]).await,
            bucket: FakeBucket::start(),
        };
        stage.configure("s3", &format!("remote.storage.retries={retries}"));
        stage.source.create(NewTopic::new("t").partitions(2)).await;
        stage.source.write("t", &["a", "b"]).await;
        stage
    }

    pub(super) fn configure(&self, file: &str, last_line: &str) {
        let text = format!(
            "remote.storage.endpoint={}\nrsm.config.storage.aws.access.key.id={KEY_ID}\n\
             rsm.config.storage.aws.secret.access.key={SECRET}\n{last_line}\n",
            self.bucket.endpoint
        );
        fs::write(self.site.path(file), text).expect("written");
    }

    #[track_caller]
    pub(super) fn run(&self, line: &str, code: i32, expected: &str) -> Value {
        let (json, said) = self.site.run(&self.source.address, line, code);
        let all = format!("{json} {said}");
        assert!(all.contains(expected) && !all.contains(SECRET), "{line}: {all}");
        json
    }

    /// Asserts that the backup at `at` passes verification, and that the bucket holds no lock and no file that belongs
    /// to no backup generation.
    #[track_caller]
    pub(super) fn assert_tidy(&self, at: &str) {
        let found = self.run(&format!("backup verify {at}"), 0, "");
        let count = |folder| json!(self.bucket.keys(&format!("prod/{folder}")).len());
        assert_eq!((count("data/"), count("locks/")), (found["files"].clone(), json!(0)));
        assert_eq!(count("manifest"), json!(found["intact"].as_array().map(Vec::len)));
    }

    /// Runs a command, and sends it `signal` once its request for a key that ends with `suffix` hangs.
    /// Returns its exit code.
    async fn stop_when_held(
        &self,
        line: &str,
        cluster: &Server,
        suffix: &'static str,
        signal: Signal,
    ) -> Option<i32> {
        let before = self.bucket.state().held.len();
        self.bucket.script(move |it| it.key.ends_with(suffix).then_some(Fault::Hold));
        let mut command = kontiki();
        command.args(line.split(' ')).env("KONTIKI_BOOTSTRAP", &cluster.address);
        command.current_dir(self.site.path("")).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().expect("it starts");
        eventually("a request hangs", || {
            let has_more = self.bucket.state().held.len() > before;
            std::future::ready(has_more.then_some(()).ok_or_else(|| line.to_owned()))
        })
        .await;
        kill_process(Pid::from_child(&child), signal).expect("it runs");
        let status = child.wait().expect("it ends");
        self.bucket.script(|_| None);
        status.code()
    }

    pub(super) async fn assert_restores(&self, at: &str) {
        let target = Server::start(&[]).await;
        self.site.ok(&target, &format!("restore {at}"));
        assert!(target.read("t", 0).await == self.source.read("t", 0).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn generations_in_a_bucket_restore_like_those_in_a_directory() {
    let stage = Stage::new(0).await;
    let neighbours = ["prod/", "prod2/data/1/0.log", "production"];
    neighbours.into_iter().for_each(|key| stage.bucket.put(key, b""));
    stage.run(&format!("backup create {AT}"), 0, r#""generation":1"#);
    stage.source.write("t", &["x".repeat(900_000).as_str(); 45]).await;
    stage.source.client.admin().delete_records("t", &[(0, 2)].into()).await.unwrap();
    stage.run(&format!("backup create {AT}"), 0, r#""generation":2"#);
    stage.source.write("t", &["c"]).await;
    let third = stage.run(&format!("backup create {AT} --keep 1"), 0, "");
    assert!(third["copied"].as_u64() < Some(100), "{third}");
    assert_eq!(third["removed_generations"], json!([1, 2]));
    assert_eq!(
        stage.bucket.keys("prod/data/2/").len(),
        2,
        "an object ends with the fetch that passes 32 MiB"
    );
    stage.assert_tidy(AT);
    stage.assert_restores(AT).await;
    assert!(neighbours.iter().all(|key| stage.bucket.state().objects.contains_key(*key)));

    for (key, (bytes, _)) in stage.bucket.state().objects.iter().filter(|it| !it.1.0.is_empty()) {
        fs::create_dir_all(stage.site.path(key).parent().unwrap()).unwrap();
        fs::write(stage.site.path(key), bytes).unwrap();
    }
    let downloaded = format!("backup verify file://{}", stage.site.path("prod").display());
    stage.run(&downloaded, 0, r#""intact":[3]"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn passing_faults_are_retried_in_both_dialects() {
    let account =
        r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
    for at in [AT, "gs://b/prod --bucket-config gs"] {
        let stage = Stage::new(10).await;
        let endpoint = &stage.bucket.endpoint;
        let settings = format!(
            "remote.storage.endpoint={endpoint}\nrsm.config.storage.gcs.credentials.json={account}"
        );
        fs::write(stage.site.path("gs"), settings).unwrap();
        let faults =
            [Some(AWAY), None, None, Some(Fault::LoseAnswer), None, Some(Fault::CutAnswer), None];
        let mut faults = faults.into_iter().cycle();
        stage.bucket.script(move |_| faults.next().flatten());
        stage.run(&format!("backup create {at}"), 0, "");
        stage.source.write("t", &["c"]).await;
        stage.run(&format!("backup create {at} --keep 1 --full"), 0, "");
        stage.assert_restores(at).await;
        stage.bucket.script(|_| None);
        stage.assert_tidy(at);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_at_any_request_harms_no_generation_and_leaves_nothing_behind() {
    let stage = Stage::new(0).await;
    stage.run(&format!("backup create {AT}"), 0, "");
    let before = stage.bucket.state().objects.clone();
    let create = format!("backup create {AT} --full --keep 1");
    for good in 0.. {
        stage.bucket.state().objects = before.clone();
        // The first request that fails still takes effect.
        let mut faults = std::iter::repeat_n(None, good).chain([Some(Fault::LoseAnswer)]);
        stage.bucket.script(move |_| faults.next().unwrap_or(Some(AWAY)));
        let (code, said) = stage.site.after("true", &stage.source, &create);
        assert!(matches!(code, Some(0 | 1)) && !said.contains("damaged"), "{good}: {said}");
        stage.bucket.script(|_| None);
        stage.bucket.state().now_s += 121;
        let intact = stage.run(&format!("backup verify {AT}"), 0, "")["intact"].clone();
        stage.run(&create, 0, "");
        stage.assert_tidy(AT);
        if code == Some(0) {
            assert!(intact == json!([2]) && good > 15, "{intact} after {good} requests");
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_wrong_or_missing_objects_count_as_damage() {
    let (stage, target) = (Stage::new(0).await, Server::start(&[]).await);
    stage.run(&format!("backup create {AT}"), 0, "");
    let (verify, data) = (format!("backup verify {AT}"), stage.bucket.keys("prod/data/").remove(0));
    for (key, fault) in [(&*data, AWAY), ("prod/manifest-1", AWAY), (&data, Fault::Refuse(404, ""))]
    {
        let key = key.to_owned();
        stage.bucket.script(move |it| (it.key == key).then_some(fault));
        stage.run(&verify, 1, "cannot read s3://b/prod/");
    }
    stage.bucket.script(|it| it.key.ends_with("manifest-1").then_some(AWAY));
    stage.run(&format!("backup repair {AT}"), 1, "503 Service Unavailable (SlowDown)");
    stage.bucket.script(|_| None);

    *stage.bucket.state().objects.get_mut(&data).unwrap().0.last_mut().unwrap() ^= 1;
    stage.run(&verify, 10, &format!("s3://b/{data}"));
    stage.site.refused(&target, &format!("restore {AT}"), "damaged");
    assert!(target.topics().await.is_empty());
    stage.bucket.state().objects.remove(&data);
    stage.run(&verify, 10, "it is missing");
    stage.run(&format!("backup create {AT} --keep 1"), 0, r#""recopied_partitions":1"#);
    stage.bucket.state().objects.remove("prod/kontiki-backup");
    stage.run(&format!("backup create {AT}"), 1, "kontiki backup repair");
    stage.run(&format!("backup repair {AT}"), 0, r#""repaired":true"#);
    stage.assert_tidy(AT);
    stage.site.refused(&target, &format!("backup create {AT}"), "holds backups of cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_exclude_writers_and_expire_by_the_clock_of_the_store() {
    let stage = Stage::new(0).await;
    let (create, list) = (format!("backup create {AT}"), format!("backup list {AT}"));
    stage.run(&create, 0, "");
    stage.bucket.put("prod/locks/read-1", b"");
    stage.run(&list, 0, "");
    stage.run(&create, 1, "is in use");
    stage.bucket.state().now_s = 60;
    stage.bucket.put("prod/locks/write-2", b"");
    stage.bucket.state().now_s = 180;
    stage.run(&list, 1, "a backup is writing");
    stage.run(&create, 1, "is in use");
    assert_eq!(stage.bucket.keys("prod/locks/").len(), 2);
    stage.bucket.state().now_s = 181;
    stage.run(&create, 0, r#""generation":2"#);
    stage.assert_tidy(AT);

    stage.bucket.script(|it| (it.method != "GET").then_some(Fault::Refuse(403, "AccessDenied")));
    stage.assert_restores(AT).await;
    stage.run(
        &create,
        1,
        "403 Forbidden (AccessDenied); check rsm.config.storage.aws.access.key.id",
    );

    stage.bucket.script(|it| (it.method == "POST").then_some(Fault::Refuse(403, "AccessDenied")));
    stage.run(&create, 0, r#""generation":3"#);
    stage.run(&create, 0, r#""generation":4"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_ends_a_command_that_waits_for_the_bucket_and_releases_its_lock() {
    let (stage, target) = (Stage::new(0).await, Server::start(&[]).await);
    stage.run(&format!("backup create {AT}"), 0, "");
    for (line, cluster) in [
        (format!("backup create {AT} --full --keep 1"), &stage.source),
        (format!("backup verify {AT}"), &stage.source),
        (format!("restore {AT}"), &target),
    ] {
        assert_eq!(stage.stop_when_held(&line, cluster, ".log", Signal::INT).await, Some(130));
        stage.bucket.state().held.clear();
        assert!(stage.bucket.keys("prod/locks/").is_empty(), "{line}");
    }
    stage.run(&format!("backup verify {AT}"), 0, r#""intact":[1]"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_manifest_replaces_no_other_generation() {
    let stage = Stage::new(0).await;
    let create = format!("backup create {AT} --full");
    stage.run(&create, 0, "");
    for manifest in ["manifest-2", "manifest-3"] {
        assert_eq!(
            stage.stop_when_held(&create, &stage.source, manifest, Signal::KILL).await,
            None
        );
        stage.bucket.state().now_s += 121;
    }
    stage.source.write("t", &["c"]).await;
    stage.run(&create, 0, r#""generation":4"#);
    stage.assert_tidy(AT);
    stage.bucket.state().deliver_held();
    stage.run(&format!("backup verify {AT}"), 0, r#""intact":[1,4]"#);
    stage.assert_restores(AT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_a_prune_overtakes_reports_no_damage() {
    let stage = Stage::new(0).await;
    stage.run(&format!("backup create {AT}"), 0, "");
    let before = stage.bucket.state().objects.clone();
    stage.run(&format!("backup create {AT} --full --keep 1"), 0, "");
    let after = std::mem::replace(&mut stage.bucket.state().objects, before);
    stage.bucket.state().change_at_data = Some(after);
    stage.run(&format!("backup verify {AT}"), 1, "generations were removed");
    stage.assert_tidy(AT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_url_or_setting_is_named_and_nothing_is_written() {
    let (stage, closed) = (Stage::new(1000).await, Ports::reserve());
    stage.configure("key", "rsm.config.storage.aws.access.key.id=other");
    stage
        .configure("port", &format!("remote.storage.endpoint=http://127.0.0.1:{}", closed.port(0)));
    stage.configure("typo", "remote.storage.regoin=x");
    stage.bucket.put("photos/cat", b"x");
    for (at, code, expected) in [
        (
            "s3://b/prod --bucket-config key",
            1,
            "(InvalidAccessKeyId); check rsm.config.storage.aws",
        ),
        ("s3://b/prod --bucket-config port", 1, "check the network and remote.storage.endpoint"),
        ("s3://c/prod --bucket-config s3", 1, "(NoSuchBucket); create the bucket"),
        ("s3://b --bucket-config s3", 1, r#"is not empty (it contains "photos")"#),
        ("s3://b/prod --bucket-config typo", 2, "did you mean remote.storage.region"),
        ("s3://b/prod --bucket-config absent", 2, "absent"),
        ("s3://b/../prod --bucket-config s3", 2, "the prefix has"),
        ("s3://id:made-up-secret@b/prod", 2, "invalid bucket URL"),
        ("prod --bucket-config s3", 2, "need an s3://"),
        ("file://host/prod", 2, "expected file:///PATH"),
    ] {
        stage.run(&format!("backup create {at}"), code, expected);
    }
    stage.run(&format!("restore {AT}"), 1, "s3://b/prod is not a Kontiki backup");
    assert_eq!(stage.bucket.keys(""), ["photos/cat"]);

    let endpoint = format!("remote.storage.endpoint={}", stage.bucket.endpoint);
    fs::write(stage.site.path("endpoint"), endpoint).unwrap();
    let create = "backup create s3://b/prod --bucket-config endpoint";
    stage.run(create, 2, "needs credentials");
    let variables = format!("export AWS_ACCESS_KEY_ID={KEY_ID} AWS_SECRET_ACCESS_KEY={SECRET}");
    let create = format!("{create} --bucket-credentials environment");
    assert_eq!(stage.site.after(&variables, &stage.source, &create), (Some(0), String::new()));
}
