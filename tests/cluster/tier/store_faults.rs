//! Regression tests for bugs that other brokers have had with an object store that is slow, late or
//! overloaded.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::{Site, URL};
use crate::fake_bucket::{FakeBucket, Fault, KEY_ID, Request, write_keys};
use crate::harness::eventually;

const OVERLOADED: Fault = Fault::Refuse(503, "SlowDown");

pub(super) fn keys(bucket: &FakeBucket) -> [(&str, &str); 3] {
    [
        ("remote.storage.endpoint", &bucket.endpoint),
        ("rsm.config.storage.aws.access.key.id", KEY_ID),
        ("rsm.config.storage.aws.secret.access.key", "made-up-secret"),
    ]
}

pub(super) async fn start(bucket: &FakeBucket) -> Site {
    let site = Site::without_topic(
        &[&keys(bucket)[..], &[(URL, "s3://b/p"), ("remote.fetch.max.wait.ms", "50")]].concat(),
    )
    .await;
    site.create("");
    site
}

pub(super) fn is_of_data(request: &Request, method: &str) -> bool {
    request.method == method && request.key.rsplit('.').next() == Some("data")
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_follow_the_rules_of_a_store_and_take_a_new_token_without_a_restart() {
    let (bucket, file) = (FakeBucket::start(), tempfile::NamedTempFile::new().unwrap());
    let require = |token: &'static str| {
        bucket.script(move |it| {
            let is_protected = it.header("x-amz-server-side-encryption-aws-kms-key-id") == "k"
                && !it.header("x-amz-checksum-sha256").is_empty();
            let is_allowed = it.header("proxy-authorization") == "Basic YTpi"
                && it.header("host").starts_with("b.")
                && it.header("x-amz-security-token") == token
                && (is_protected || ["GET", "DELETE"].contains(&it.method.as_str()));
            (!is_allowed).then_some(Fault::Refuse(403, "AccessDenied"))
        });
    };
    require("first");
    write_keys(file.path(), "first");
    let site = Site::without_topic(&[
        (URL, "s3://b/p"),
        ("remote.storage.endpoint", &bucket.endpoint.replace("127.0.0.1", "localhost")),
        ("remote.storage.proxy.url", &bucket.endpoint),
        ("remote.storage.proxy.username", "a"),
        ("remote.storage.proxy.password", "b"),
        ("remote.storage.addressing.style", "virtual"),
        ("remote.storage.delete.mode", "single"),
        ("remote.storage.encryption.type", "aws:kms"),
        ("remote.storage.encryption.kms.key.id", "k"),
        ("remote.storage.credentials.file", file.path().to_str().unwrap()),
    ])
    .await;
    site.create("");
    fs::write(&file, "").unwrap();
    site.write(0..10).await;
    require("second");
    site.produce(10..20);
    site.until("the file is named", |it| it.to_string().contains("a changed file was not loaded"))
        .await;
    write_keys(file.path(), "second");
    site.until_evicted(20).await;
    site.assert_has(0..20);
    site.until_swept().await;
}

/// Regression test for KAFKA-15776: a consumer must advance even if each read from the bucket takes
/// longer than its fetch waits.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_advances_although_each_read_outlasts_its_fetch() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    site.write(0..10).await;
    site.write(10..20).await;
    bucket.script(|it| is_of_data(it, "GET").then_some(Fault::Delay(Duration::from_millis(700))));
    site.assert_has(0..20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_waits_in_vain_for_the_store_says_why() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    site.lead_by("1");
    site.write(0..10).await;
    site.write(10..20).await;
    let warning = |from: u32| {
        let page = site.cluster.get(1, &format!("/v1/topics/t/records?from={from}")).unwrap();
        page.json()["warnings"][0].as_str().unwrap_or(&page.body).to_owned()
    };
    bucket.script(|it| is_of_data(it, "GET").then_some(Fault::Hold));
    let silent = warning(19);

    // The page ends during the second attempt.
    let mut first = Some(Fault::Refuse(404, "NoSuchKey"));
    bucket.script(move |it| is_of_data(it, "GET").then(|| first.take().unwrap_or(Fault::Hold)));
    let failed = warning(0);
    assert!(failed.contains("is missing"), "{failed}");
    assert_eq!(silent, "partition 0 cannot be read now: no records arrived within 5 s");
}

/// Regression test for Redpanda's issue 3272: an upload from an earlier leader epoch that arrives
/// late must not replace any records.
#[tokio::test(flavor = "multi_thread")]
async fn an_upload_from_an_earlier_leadership_replaces_nothing() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    site.lead_by("1,2,3");
    let mut is_first = true;
    bucket.script(move |it| {
        (is_of_data(it, "PUT") && std::mem::take(&mut is_first)).then_some(Fault::Hold)
    });
    site.produce(0..10);
    let late = eventually("the upload is in flight", || async {
        bucket.state().held.first().map(|it| it.key.clone()).ok_or_else(String::new)
    })
    .await;
    site.lead_by("2,3,1");
    site.write(10..20).await;
    site.lead_by("1,2,3");
    site.write(20..30).await;
    assert!(bucket.keys(&late).is_empty());
    bucket.state().deliver_held();
    site.write(30..40).await;
    site.until_swept().await;
    assert!(bucket.keys(&late).is_empty());
    site.assert_has(0..40);
}

/// Regression test for Redpanda's issue 10099: a leader killed during a deletion must leave no root
/// that lists deleted objects.
#[tokio::test(flavor = "multi_thread")]
async fn a_kill_between_the_steps_of_a_deletion_leaves_no_root_without_its_objects() {
    let bucket = FakeBucket::start();
    let mut site = start(&bucket).await;
    let config = site.cluster.directory().join("bucket.properties");
    fs::write(&config, keys(&bucket).map(|(key, value)| format!("{key}={value}\n")).concat())
        .unwrap();
    for (allowed, from) in [(0, 0), (1, 20)] {
        site.write(from..from + 10).await;
        site.write(from + 10..from + 20).await;
        site.until_swept().await;
        let mut deletions = 0;
        bucket.script(move |it| {
            let is_deletion = ["POST", "DELETE"].contains(&it.method.as_str());
            deletions += usize::from(is_deletion);
            (is_deletion && deletions > allowed).then_some(Fault::Hold)
        });
        site.run(&format!("topic trim t --to {}", from + 10));
        eventually("a deletion is in flight", || async {
            bucket.state().held.pop().ok_or_else(String::new)
        })
        .await;
        let leader = site.cluster.leader("t", 0).await;
        site.cluster.kill(leader);
        for root in bucket.keys("p/").iter().filter(|it| it.contains("/roots/")) {
            let dumped = site.run(&format!(
                "log dump s3://b/{root} --bucket-config {} --output json",
                config.display()
            ));
            for line in dumped.lines().skip(1) {
                let name = format!(
                    "p/{}",
                    serde_json::from_str::<Value>(line).unwrap()["object"].as_str().unwrap()
                );
                assert_eq!(bucket.keys(&name), [name], "{root}");
            }
        }
        // Requests that are held now stay unanswered.
        site.cluster
            .ids()
            .into_iter()
            .filter(|id| *id != leader)
            .for_each(|id| site.cluster.kill(id));
        bucket.state().held.clear();
        bucket.script(|_| None);
        site.start_all().await;
        site.cluster.in_sync().await;
        site.until_swept().await;
        site.assert_has(from + 10..from + 20);
    }
}

/// Regression test for AutoMQ's issues 3177 and 501: an overloaded object store must not block
/// startup or writes.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_start_and_take_writes_while_the_store_answers_503() {
    let bucket = FakeBucket::start();
    bucket.script(|_| Some(OVERLOADED));
    let site = start(&bucket).await;
    site.produce(0..10);
    let row = site
        .until("it is stalled", |it| it["problem"].as_str().is_some_and(|it| it.contains("503")))
        .await;
    assert_eq!(row["local_start_offset"], 0);
    let mut requests = 0;
    bucket.script(move |_| {
        requests += 1;
        (requests % 3 == 0).then_some(OVERLOADED)
    });
    site.write(10..20).await;
    site.assert_has(0..20);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_is_no_longer_wanted_leaves_no_object() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    bucket.script(|it| {
        (it.method == "PUT" && it.key.contains("/roots/"))
            .then_some(Fault::Refuse(403, "AccessDenied"))
    });
    site.produce(0..10);
    site.until("its root is refused", |it| it["problem"].is_string()).await;
    site.run("topic config --yes t --set remote.log.copy.disable=true --unset local.retention.ms");
    site.until("it has given up", |it| it["problem"].is_null()).await;
    site.until_swept().await;
    site.assert_has(0..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_has_small_objects_loaded_side_by_side() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    site.lead_by("1");
    site.write(0..1).await;
    let first = bucket.keys("p/");
    for number in 1..5 {
        site.write(number..number + 1).await;
    }
    bucket.script(move |it| {
        (is_of_data(it, "GET") && !first.contains(&it.key)).then_some(Fault::Hold)
    });
    site.run("consume t --from 0 --count 1");
    eventually("all are asked for", || async {
        let keys = std::collections::BTreeSet::from_iter(
            bucket.state().held.iter().map(|it| it.key.clone()),
        );
        if keys.len() == 4 { Ok(()) } else { Err(format!("{keys:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_backup_sizes_its_buffers_by_the_memory_of_its_node() {
    const MEMORY: usize = 96 << 20;
    let (bucket, memory) = (FakeBucket::start(), MEMORY.to_string());
    let settings =
        [(URL, "s3://b/p"), ("node.memory.bytes", &memory), ("remote.backup.interval.ms", "200")];
    let site = Site::without_topic(&[&keys(&bucket)[..], &settings].concat()).await;
    // Nothing is backed up meanwhile, so the next generation has all records.
    bucket.script(|it| it.key.contains("/backups/").then_some(Fault::Refuse(403, "AccessDenied")));
    site.run("topic create t --assign 0=1");
    assert_eq!(site.attempt("produce t", &("x".repeat(500_000) + "\n").repeat(32)).0, 0);
    bucket.script(|_| None);
    site.until_backed_up().await;
    let objects = &bucket.state().objects;
    let files = objects.iter().filter(|it| it.0.contains("/backups/data/"));
    let sizes = Vec::from_iter(files.map(|(_, (bytes, _))| bytes.len()));
    assert!(sizes.iter().sum::<usize>() > 16_000_000, "{sizes:?}");
    assert!(sizes.iter().all(|size| *size < MEMORY / 16), "{sizes:?}");
}
