//! This build opens `level-1/data` whole.

use std::fs;

use kontiki::client::{Client, Error};
use tempfile::TempDir;

use crate::harness::{Node, Ports, eventually, kontiki, request};
use crate::release::Release::New;
use crate::{files_under, repository, seed};

/// A node of this build on a copy of the golden directory.
pub(crate) struct GoldenNode {
    node: Node,
    pub(crate) address: String,
    ports: Ports,
    directory: TempDir,
}

impl GoldenNode {
    pub(crate) fn prepare() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let golden = repository().join("tests/golden/level-1");
        for file in files_under(&golden.join("data")) {
            let copy = directory.path().join(file.strip_prefix(&golden).expect("inside"));
            fs::create_dir_all(copy.parent().expect("a parent")).expect("created");
            fs::copy(file, copy).expect("copied");
        }
        let ports = Ports::reserve();
        let address = |index| format!("127.0.0.1:{}", ports.port(index));
        let settings = [
            ("node.id", "2".to_owned()),
            ("data.dir", directory.path().join("data").display().to_string()),
            ("listeners", address(0)),
            ("peer.listener", address(1)),
            ("admin.listener", address(2)),
            // The directory ages, and its offsets must not expire.
            ("offsets.retention.minutes", i32::MAX.to_string()),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value)).into();
        let node = Node::new(settings, &directory.path().join("log"));
        Self { node, address: address(0), ports, directory }
    }

    pub(crate) async fn start(&mut self) {
        self.node.start();
        eventually("the node is ready", || {
            assert!(self.node.is_running(), "{}", self.node.log());
            let ready = request(self.ports.port(2), "GET", "/readyz", None);
            let is_ready = ready.is_ok_and(|response| response.status == 200);
            std::future::ready(if is_ready { Ok(()) } else { Err(self.node.log()) })
        })
        .await;
    }

    async fn stop(&mut self) {
        let exit = self.node.stop().await;
        assert!(exit.status.success() && !exit.log.contains(" ERROR "), "{}", exit.log);
    }

    fn assert_fsck_is_clean(&self) {
        let output = kontiki().args(["fsck", self.node.setting("data.dir")]).output();
        let output = output.expect("the binary starts");
        assert!(output.status.success(), "{output:?}");
    }

    fn identity_version(&self) -> u8 {
        fs::read(self.directory.path().join("data/meta/identity")).expect("readable")[5]
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_1_directory_opens_whole_before_and_after_finalizing() -> Result<(), Error> {
    let mut golden = GoldenNode::prepare();
    golden.assert_fsck_is_clean();
    golden.start().await;
    let client = &Client::connect(&[&golden.address]).await?;
    seed::check(client).await?;
    // The topic is in the snapshot, and this value is in the log after it.
    let topic = client.admin().describe_topic(seed::TRANSACTIONAL).await?;
    assert_eq!(topic.configs["max.message.bytes"], "2020020");
    assert_eq!(golden.identity_version(), 1);

    let finalized = New.run(&golden.address, "cluster upgrade finalize");
    assert_eq!(finalized, "finalized format level 5 (was 1)\n");
    golden.stop().await;
    assert_eq!(golden.identity_version(), 5, "a level-1 binary must refuse the directory");
    golden.start().await;
    assert_eq!(New.json(&golden.address, "cluster upgrade status")["level"], 5);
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
