//! Keeps the features of format level 6, a tiered topic and a cluster link, in use throughout an upgrade.

use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, Node, Ports, eventually, request};
use crate::release::Release;

/// The partitions per topic. Each node leads one, so that both builds in a mixed cluster upload and mirror.
const PARTITIONS: usize = 3;

pub(crate) fn configure(cluster: &mut Cluster) {
    let bucket = cluster.directory().join("bucket");
    fs::create_dir(&bucket).expect("created");
    for id in cluster.ids() {
        let node = cluster.node(id);
        node.set("remote.storage.url", &format!("file://{}", bucket.display()));
        node.set("remote.log.manager.task.interval.ms", "100");
    }
}

pub(crate) struct TierAndLink {
    /// The link's source, which stays at the old release.
    source: Node,
    source_address: String,
    bootstrap: String,
    /// The record values, one per line, that the test has written to each partition of its tiered and its mirrored
    /// topic.
    written: String,
    _ports: Ports,
}

impl TierAndLink {
    pub(crate) async fn start(cluster: &Cluster, old: Release) -> Self {
        let ports = Ports::reserve();
        let address = |index| format!("127.0.0.1:{}", ports.port(index));
        let settings = [
            ("node.id", "1".to_owned()),
            ("data.dir", cluster.directory().join("source").display().to_string()),
            ("listeners", address(0)),
            ("peer.listener", address(1)),
            ("admin.listener", address(2)),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value)).into();
        let mut source = Node::new(settings, &cluster.directory().join("source.log"));
        source.set_program(&old.program());
        source.start();
        eventually("the source is ready", || async {
            let ready = request(ports.port(2), "GET", "/readyz", None)?;
            if ready.status == 200 { Ok(()) } else { Err(ready.body) }
        })
        .await;

        let (source_address, bootstrap) = (address(0), cluster.bootstrap().join(","));
        old.run(&source_address, &format!("topic create mirrored --partitions {PARTITIONS}"));
        old.run(&bootstrap, &format!("link create old --source {source_address}"));
        let tiered = "-c remote.storage.enable=true -c local.retention.ms=0";
        old.run(&bootstrap, &format!("topic create tiered --partitions {PARTITIONS} {tiered}"));
        old.run(&bootstrap, "link describe old --wait");
        Self { source, source_address, bootstrap, written: String::new(), _ports: ports }
    }

    /// Writes one more record to each partition of the tiered and the mirrored topic, and waits until it is only in
    /// tiered storage or has been mirrored. Then reads all records with the command-line tool of `release`.
    pub(crate) async fn advance(&mut self, release: Release) {
        let bootstrap = &self.bootstrap;
        let count = self.written.lines().count() + 1;
        let (line, file) = (format!("{count}\n"), self.source.log_path().with_file_name("record"));
        fs::write(&file, &line).expect("written");
        self.written += &line;
        for (topic, address) in [("tiered", bootstrap), ("mirrored", &self.source_address)] {
            self.wait_for(release, &format!("partition elect {topic}"), |_| true).await;
            for index in 0..PARTITIONS {
                release
                    .run(address, &format!("produce {topic} -p {index} --file {}", file.display()));
            }
        }
        self.wait_for(release, "tier describe tiered --output json", |text| {
            let tiers: Value = serde_json::from_str(text).expect("JSON");
            (0..PARTITIONS).all(|index| tiers["partitions"][index]["local_start_offset"] == count)
        })
        .await;
        for index in 0..PARTITIONS {
            let consume = |topic| format!("consume {topic} -p {index} --until-end");
            assert_eq!(release.run(bootstrap, &consume("tiered")), self.written);
            self.wait_for(release, &consume("mirrored"), |text| text == self.written).await;
        }
        release.run(bootstrap, "tier check --read");
        release.run(bootstrap, "link verify old");
    }

    async fn wait_for(&self, release: Release, line: &str, holds: impl Fn(&str) -> bool) {
        eventually(line, || async {
            let output = release.output(&self.bootstrap, line);
            let holds = output.status.success() && holds(&String::from_utf8_lossy(&output.stdout));
            if holds { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
    }
}
