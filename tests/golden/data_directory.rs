//! Tests that this build reads all of the golden data directory `level-1/data`.

use std::fs;

use kontiki::client::{Client, Error};

use crate::node::GoldenNode;
use crate::release::Release::New;
use crate::seed;

fn identity_version(golden: &GoldenNode) -> u8 {
    fs::read(golden.path("data/meta/identity")).expect("readable")[5]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_1_directory_opens_whole_before_and_after_finalizing() -> Result<(), Error> {
    let mut golden = GoldenNode::of("level-1");
    golden.assert_fsck_is_clean();
    assert_eq!(identity_version(&golden), 1);
    assert!(golden.check_config().contains("level 1, which is too old for a rolling upgrade"));
    golden.start().await;
    assert_eq!(identity_version(&golden), 8, "a level-1 binary must refuse the directory");
    let client = &Client::connect(&[&golden.address]).await?;
    seed::check(client).await?;
    // The topic is in the snapshot, and this value is in the log after it.
    let topic = client.admin().describe_topic(seed::TRANSACTIONAL).await?;
    assert_eq!(topic.configs["max.message.bytes"], "2020020");

    let finalized = New.run(&golden.address, "cluster upgrade finalize");
    assert_eq!(finalized, "finalized format level 9 (was 8)\n");
    golden.stop().await;
    assert_eq!(identity_version(&golden), 9);
    assert!(!golden.check_config().contains("format level"));
    golden.start().await;
    assert_eq!(New.json(&golden.address, "cluster upgrade status")["level"], 9);
    seed::check(client).await?;

    // Consumers get past the open transaction only if the coordinator still knows it and aborts it.
    let mut producer =
        client.transactional(seed::OPEN_TRANSACTION, seed::TRANSACTION_TIMEOUT).await?;
    seed::send(&mut producer, seed::TRANSACTIONAL, "new").await?;
    producer.commit().await?;
    seed::wait_for_committed(client, seed::TRANSACTIONAL, &["committed", "new"]).await;
    golden.stop().await;
    golden.assert_fsck_is_clean();
    Ok(())
}
