//! Tests reading pages of records from a partition that is unavailable.

use std::collections::BTreeMap;
use std::time::Duration;

use super::testing::{free_address, start};
use crate::client::{Client, ClientConfig, ConsumerConfig, NewTopic, StartAt};
use crate::cluster::records::fill;
use crate::service::search::page::Scan;
use crate::service::search::range::{Cursor, Range};
use crate::service::search::{Criteria, Filter};
use crate::types::time;

#[test]
fn a_client_that_gives_up_before_the_page_ends_leaves_a_warning() {
    let (data, address) = (tempfile::tempdir().unwrap(), free_address());
    let node = start(data.path(), &address);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (consumer, topic_id) = runtime.block_on(async {
        let admin = Client::connect(&[&address]).await.unwrap().admin();
        admin.create_topic(NewTopic::new("t")).await.unwrap();
        let config = ClientConfig::new(&[&address]).unwrap();
        let config = ClientConfig { deadline: Duration::from_secs(2), ..config };
        let client = Client::connect_with(config).await.unwrap();
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign("t", 0, StartAt::Offset(0)).await.unwrap();
        (consumer, client.topic("t").await.unwrap().topic_id)
    });
    node.shut_down();

    let cursor = Cursor::parse(&format!("{topic_id}.0-0")).unwrap();
    let mut range = Range { cursor, unread: BTreeMap::from([(0, 1)]), deleted: 0 };
    let scan = Scan {
        topic: "t",
        filter: Filter::new(Criteria::default()).unwrap(),
        decoder: None,
        limit: 1,
        batch_size_max: None,
        deadline: time::now() + Duration::from_secs(5),
    };
    let page = runtime.block_on(fill(consumer, &scan, &mut range, false, false)).unwrap();
    let [warning] = &page.warnings[..] else { panic!("{page:?}") };
    assert!(warning.starts_with("partition 0 cannot be read now: "), "{warning}");
    assert_eq!(range.remaining(), 1);
}
