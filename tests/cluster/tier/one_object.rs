//! Tests one unreadable object among readable ones.

use std::time::Duration;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{FetchPartition, FetchRequest, FetchTopic};

use super::Site;
use super::store_faults::{is_of_data, start};
use crate::fake_bucket::{FakeBucket, Fault};
use crate::harness::{eventually, kafka};

/// Fetches from `fetch_offset` without waiting for the object store, and returns the error code.
fn fetch(site: &Site, fetch_offset: i64) -> i16 {
    let from = FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![from], ..Default::default() };
    let request = FetchRequest { topics: vec![topic], ..Default::default() };
    let address = format!("127.0.0.1:{}", site.cluster.client_port(1));
    kafka::call(&address, 12, &request).responses[0].partitions[0].error_code
}

fn is_named(site: &Site) -> bool {
    site.json("cluster status")["conditions"].to_string().contains("tier-failing")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_stays_with_its_object_until_that_is_read_or_deleted() {
    let bucket = FakeBucket::start();
    let site = start(&bucket).await;
    site.lead_by("1");
    let mut refused = Vec::new();
    for first in [0, 10, 20] {
        refused = bucket.keys("p/");
        site.write(first..first + 10).await;
    }
    let refuse = |keys: Vec<String>| {
        bucket.script(move |it| {
            is_of_data(it, "GET").then(|| match keys.contains(&it.key) {
                true => Fault::Refuse(403, "AccessDenied"),
                false => Fault::Delay(Duration::from_millis(300)),
            })
        });
    };
    let fail_at = async |offset| {
        eventually("the read fails", || async {
            let code = fetch(&site, offset);
            if code == ErrorCode::KafkaStorageError.code() { Ok(()) } else { Err(code.to_string()) }
        })
        .await;
    };
    refuse(refused);
    fail_at(0).await;
    assert_eq!(fetch(&site, 20), 0, "the last object is only slow");
    assert_eq!(site.run("consume t --until-end --from 20"), super::lines(20..30));
    assert!(is_named(&site), "the read of another object has ended the failure");

    fail_at(10).await;
    refuse(Vec::new());
    assert_eq!(site.run("consume t --until-end --from 10"), super::lines(10..30));
    assert!(is_named(&site), "the first object has not been read");
    site.run("topic trim t --to 10");
    assert!(!is_named(&site));
}
