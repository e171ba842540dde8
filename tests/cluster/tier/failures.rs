//! Tests a bucket that is unavailable, is the wrong one, or has damaged objects.

use std::fs;

use super::{Site, URL, lines, put};

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_restarts_need_no_bucket_and_nothing_is_evicted_without_it() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    let away = site.bucket.with_extension("away");
    fs::rename(&site.bucket, &away).unwrap();
    site.produce(10..20);
    site.stop_all().await;
    site.start_all().await;
    site.produce(20..30);
    let row =
        site.until("it is stalled", |it| it["end_offset"] == 30 && it["problem"].is_string()).await;
    assert!(row["local_start_offset"].as_u64() <= Some(10) && row["start_offset"] == 0, "{row}");
    assert_eq!(site.run("consume t --from 10 --until-end"), lines(10..30));
    assert!(site.attempt("doctor --only cluster", "").1.contains("kontiki tier describe"));
    assert_eq!(site.attempt("tier check", "").0, 10);

    fs::rename(&away, &site.bucket).unwrap();
    site.until_evicted(30).await;
    site.assert_has(0..30);
    site.cluster.expect_errors("cannot use the bucket");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_another_bucket_uploads_and_evicts_nothing() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    let other = site.cluster.directory().join("other");
    fs::create_dir(&other).unwrap();
    site.stop_all().await;
    for id in site.cluster.ids() {
        site.cluster.node(id).set(URL, &format!("file://{}", other.display()));
    }
    site.start_all().await;
    site.produce(10..20);
    let is_told = |it: &str| it.contains("is not the bucket that this cluster uses");
    let row = site.until("it is refused", |it| it["problem"].as_str().is_some_and(is_told)).await;
    assert_eq!(row["tiered_end_offset"], 10);
    assert_eq!(super::files(&other).len(), 0);

    // The objects are copied to the new place.
    fs::remove_dir_all(&other).unwrap();
    fs::rename(&site.bucket, &other).unwrap();
    site.until_evicted(20).await;
    site.assert_has(0..20);
    site.cluster.expect_errors("cannot use the bucket");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_object_is_named_and_never_served_or_skipped() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    let first = site.objects("data").remove(0);
    site.write(10..20).await;
    let (name, sound) = (first.file_name().unwrap().to_str().unwrap(), fs::read(&first).unwrap());
    let mut damaged = sound.clone();
    damaged[70] ^= 1;
    put(&first, damaged);
    site.run("tier check");
    let (code, text) = site.attempt("tier check --read", "");
    assert!(code == 10 && text.contains("corrupt: ") && text.contains(name), "{text}");
    let (code, text) = site.attempt("consume t --until-end --timeout 2", "");
    assert!(code != 0 && !text.contains("\n10\n") && !text.starts_with("10\n"), "{text}");
    assert_eq!(site.run("consume t --from 10 --until-end"), lines(10..20));

    fs::remove_file(&first).unwrap();
    let (code, text) = site.attempt("tier check", "");
    assert!(code == 10 && text.contains("missing: ") && text.contains(name), "{text}");
    put(&first, sound);
    site.run("tier check --read");
    site.assert_has(0..20);

    let last = site.objects("data").pop().unwrap();
    site.write(20..30).await;
    fs::remove_file(last).unwrap();
    site.stop_all().await;
    site.start_all().await;
    let page = site.cluster.get(1, "/v1/topics/t/records?from=19").unwrap().json();
    assert!(page["warnings"][0].as_str().is_some_and(|it| it.contains("is missing")), "{page}");
    let remedy = site.attempt("tier check", "").1;
    site.run(remedy.split("`kontiki ").nth(1).unwrap().trim_end().trim_end_matches('`'));
    site.assert_has(20..30);
    site.cluster.finish();
}

#[test]
fn a_key_in_a_refused_url_is_not_shown() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for line in [
        "url=s3://id:hidden-word@b/p",
        "url=az://b/p?sig=hidden-word",
        "endpoint=http://id:hidden-word@127.0.0.1:1",
    ] {
        fs::write(&file, format!("node.id=1\nremote.storage.{line}\n")).unwrap();
        let output =
            crate::harness::kontiki().args(["config", "check"]).arg(file.path()).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && !said.contains("hidden-word"), "{said}");
    }
}

#[test]
fn a_check_of_the_settings_warns_of_a_missing_directory() {
    let home = tempfile::tempdir().unwrap();
    let (file, bucket) = (home.path().join("server.properties"), home.path().join("bucket"));
    let logs = home.path().join("logs");
    let text =
        format!("node.id=1\nlog.dirs={}\n{URL}=file://{}\n", logs.display(), bucket.display());
    fs::write(&file, text).unwrap();
    let warns = || {
        let output =
            crate::harness::kontiki().args(["config", "check"]).arg(&file).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().contains(&format!("warning: {URL}: "))
    };
    assert!(warns());
    fs::create_dir(&bucket).unwrap();
    assert!(!warns());
}
