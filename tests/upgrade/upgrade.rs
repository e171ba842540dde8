//! A cluster under load whose nodes a test switches between releases, and the data that must outlive that.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kontiki::client::{Client, ClientConfig, Error, TransactionalProducer};
use kontiki_control::controller::ConfigOperation;
use kontiki_control::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use kontiki_protocol::types::ConfigResource;

use crate::harness::{Cluster, DEADLINE, Ports, eventually};
use crate::level_6::{self, TierAndLink};
use crate::level_7::{self, Schemas};
use crate::release::Release::{self, New};
use crate::seed;
use crate::transactions::TransactionLoad;
use crate::workload::Load;

const TOPIC: &str = "load";
pub(crate) const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
];
/// The number of metadata batches after which nodes compare the digests of their replayed metadata.
const DIGEST_INTERVAL: u32 = 256;

/// A three-node cluster under load, whose nodes the test switches between releases.
pub(crate) struct Upgrade {
    pub(crate) cluster: Cluster,
    client: Client,
    pub(crate) bootstrap: String,
    pub(crate) load: Load,
    _registry_ports: Option<Ports>,
}

impl Upgrade {
    pub(crate) async fn start(release: Release) -> Result<Self, Error> {
        let mut cluster = Cluster::prepare(SETTINGS, |_| Vec::new()).await;
        if release.level() >= 6 {
            level_6::configure(&mut cluster);
        }
        let ports = (release.level() >= 7).then(|| level_7::configure(&mut cluster));
        for id in 1..=3 {
            cluster.node(id).set_program(&release.program());
            cluster.launch(id);
        }
        cluster.ready().await;
        cluster.create_topic(TOPIC, 3).await;
        let mut config = ClientConfig::new(&cluster.bootstrap())?;
        config.deadline = DEADLINE;
        let client = Client::connect_with(config).await?;
        let load = Load::start(&cluster, TOPIC).await;
        let bootstrap = cluster.bootstrap().join(",");
        Ok(Self { cluster, client, bootstrap, load, _registry_ports: ports })
    }

    pub(crate) async fn replace(&mut self, id: i32, release: Release) {
        self.cluster.stop(id).await;
        self.load.progress().await;
        self.restart(id, release).await;
    }

    pub(crate) async fn restart(&mut self, id: i32, release: Release) {
        println!("starting node {id} with the {release:?} release");
        self.cluster.node(id).set_program(&release.program());
        self.cluster.restart(id).await;
        self.cluster.in_sync().await;
        self.load.progress().await;
    }

    /// Makes node `id` the active controller, and writes enough metadata that the other nodes compare the hash of their
    /// replayed metadata with its own.
    pub(crate) async fn control_from(&self, id: i32) -> Result<(), Error> {
        eventually("the controller moves", || async {
            let output = New.output(&self.bootstrap, &format!("quorum transfer {id}"));
            if self.cluster.controller().await == id { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
        change_metadata(&self.client, TOPIC, DIGEST_INTERVAL).await
    }

    pub(crate) fn assert_level(&self, level: i16, can_finalize: bool) {
        let status = New.json(&self.bootstrap, "cluster upgrade status");
        assert_eq!(status["level"], level, "{status}");
        assert_eq!(status["can_finalize"], can_finalize, "{status}");
    }

    /// Asserts that every node refuses to finalize the upgrade, and that the refusal names exactly the nodes in
    /// `old`.
    pub(crate) fn assert_blocked_by(&self, old: &[i32]) {
        for address in self.cluster.bootstrap() {
            let refusal = New.refusal(&address, "cluster upgrade finalize");
            let is_named = |id: &i32| refusal.contains(&format!("node {id} supports only"));
            assert_eq!((1..=3).filter(is_named).collect::<Vec<_>>(), old, "{refusal}");
        }
        self.assert_level(FORMAT_LEVEL_MIN, false);
    }

    pub(crate) fn finalize(&self) {
        New.run(&self.bootstrap, "cluster upgrade finalize --dry-run");
        self.assert_level(FORMAT_LEVEL_MIN, true);
        New.run(&self.bootstrap, "cluster upgrade finalize");
        self.assert_level(FORMAT_LEVEL_MAX, false);
        let refusal = New.refusal(&self.bootstrap, "cluster upgrade finalize --level 8");
        assert!(refusal.contains("downgrade is not supported"), "{refusal}");
    }

    pub(crate) async fn assert_release_is_refused(&mut self, id: i32, release: Release) {
        self.cluster.stop(id).await;
        self.cluster.expect_errors("upgrade this node");
        let node = self.cluster.node(id);
        let directory = PathBuf::from(node.setting("data.dir"));
        let before = checksums(&directory);
        node.set_program(&release.program());
        node.start();
        let exit = node.exit().await;
        assert!(!exit.status.success() && exit.log.contains("upgrade this node"), "{exit:?}");
        assert_eq!(checksums(&directory), before);
        self.restart(id, New).await;
    }

    pub(crate) async fn finish(self) {
        let ledger = self.load.check(&self.cluster).await;
        New.run(&self.bootstrap, &format!("partition compare {TOPIC}"));
        self.cluster.finish();
        println!("{ledger}");
    }
}

/// Appends `count` batches to the metadata log.
pub(crate) async fn change_metadata(client: &Client, topic: &str, count: u32) -> Result<(), Error> {
    for number in 1..=count {
        let value = ConfigOperation::Set((2_000_000 + number).to_string());
        let change = vec![("max.message.bytes".to_owned(), value)];
        client.admin().alter_configs(ConfigResource::Topic(topic.into()), change, false).await?;
    }
    Ok(())
}

pub(crate) fn checksums(path: &Path) -> BTreeMap<PathBuf, u32> {
    if path.is_file() {
        return [(path.to_owned(), crc32c::crc32c(&fs::read(path).expect("readable")))].into();
    }
    let entries = fs::read_dir(path).expect("a directory");
    entries.flat_map(|entry| checksums(&entry.expect("an entry").path())).collect()
}

/// Commands that store what the first release lacks, each with a command that shows it.
const LEVEL_5_STATE: [(&str, &str); 3] = [
    ("quota set --user alice producer_byte_rate=1234567", "quota list"),
    ("group config workers --set share.record.lock.duration.ms=23456", "group config workers"),
    ("topic config payments --set max.message.bytes=3456789", "topic config payments"),
];

/// What a release with all its features has written, and goes on writing.
pub(crate) struct Contents {
    old: Release,
    open_transaction: TransactionalProducer,
    transactions: TransactionLoad,
    tier_and_link: Option<TierAndLink>,
    schemas: Option<Schemas>,
}

impl Contents {
    pub(crate) async fn write(upgrade: &Upgrade, old: Release) -> Result<Self, Error> {
        let Upgrade { client, cluster, bootstrap, .. } = upgrade;
        seed::create_topics(client).await?;
        let mut contents = Self {
            old,
            open_transaction: seed::write(client).await?,
            transactions: TransactionLoad::start(client).await?,
            tier_and_link: None,
            schemas: (old.level() >= 7).then(|| Schemas::start(cluster, old)),
        };
        if old.level() >= 6 {
            contents.tier_and_link = Some(TierAndLink::start(cluster, old).await);
        }
        for (change, _) in contents.state() {
            old.run(bootstrap, change);
        }
        contents.advance(upgrade, old).await?;
        Ok(contents)
    }

    fn state(&self) -> &'static [(&'static str, &'static str)] {
        if self.old.level() >= 5 { &LEVEL_5_STATE } else { &[] }
    }

    /// Writes some more and checks everything, with the commands of `release`.
    pub(crate) async fn advance(
        &mut self,
        upgrade: &Upgrade,
        release: Release,
    ) -> Result<(), Error> {
        if let Some(tier_and_link) = &mut self.tier_and_link {
            tier_and_link.advance(release).await;
        }
        if let Some(schemas) = &mut self.schemas {
            schemas.advance(release).await;
        }
        for (change, show) in self.state() {
            let (_, value) = change.split_once('=').expect("a setting");
            let shown = release.json(&upgrade.bootstrap, show).to_string();
            assert!(shown.contains(value), "`kontiki {show}` printed {shown}");
        }
        seed::check(&upgrade.client).await
    }

    /// Ends the link and the transactions, and checks that each was committed once.
    pub(crate) async fn finish(mut self, upgrade: &Upgrade) -> Result<(), Error> {
        self.advance(upgrade, New).await?;
        if self.tier_and_link.is_some() {
            New.run(&upgrade.bootstrap, "link promote old --producers-stopped");
        }
        let client = &upgrade.client;
        self.open_transaction.commit().await?;
        seed::wait_for_committed(client, seed::TRANSACTIONAL, &["committed", "open"]).await;
        seed::overwrite_and_compact(client, 2).await?;
        println!("{} transactions committed exactly once", self.transactions.check(client).await?);
        Ok(())
    }
}
