//! The age of a group's lag while its first unread record is only in the bucket.

use kontiki_protocol::types::time::wall_ms;

use super::Site;

#[tokio::test(flavor = "multi_thread")]
async fn the_age_of_an_evicted_record_comes_from_the_index_of_its_object() {
    let site = Site::start("--config retention.ms=10h").await;
    let written_ms = wall_ms() - 4 * 3_600_000;
    let record = format!(r#"{{"value": "v", "timestamp_ms": {written_ms}}}"#);
    assert_eq!(site.attempt("produce t --input json", &record).0, 0);
    site.until_evicted(1).await;
    site.run("group reset-offsets g --topic t --to earliest");
    let backlog = &site
        .until_printed("group describe g", |it| it["backlog"]["age_ms"].is_i64())
        .await["backlog"];
    let [age_ms, left_ms] = ["age_ms", "loss_in_ms"].map(|it| backlog[it].as_i64().unwrap());
    assert!((4 * 3_600_000..=wall_ms() - written_ms).contains(&age_ms), "{backlog}");
    assert_eq!(
        (age_ms + left_ms, &backlog["is_age_approximate"], &backlog["lost"]),
        (36_000_000, &true.into(), &0.into())
    );
    site.cluster.finish();
}
