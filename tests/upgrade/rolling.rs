//! Tests rolling upgrades of clusters with old and new nodes. `make upgrade-test` selects tests by the `level_N`
//! in their names.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kontiki::client::{Client, ClientConfig, Error, ProducerConfig, Record};
use kontiki_control::controller::ConfigOperation;
use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use kontiki_protocol::types::ConfigResource;

use crate::harness::{Cluster, DEADLINE, Ports, eventually};
use crate::level_6::{self, TierAndLink};
use crate::level_7::{self, Schemas};
use crate::release::Release::{self, Level5, Level6, Level7, New, Old};
use crate::transactions::TransactionLoad;
use crate::workload::Load;
use crate::{old_clients, seed};

const TOPIC: &str = "load";
const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
];
/// The number of metadata batches after which nodes compare the digests of their replayed metadata.
const DIGEST_INTERVAL: u32 = 256;

/// A three-node cluster under load, whose nodes the test switches between releases.
struct Upgrade {
    cluster: Cluster,
    client: Client,
    bootstrap: String,
    load: Load,
    _registry_ports: Option<Ports>,
}

impl Upgrade {
    async fn start(releases: [Release; 3]) -> Result<Self, Error> {
        let mut cluster = Cluster::prepare(SETTINGS, |_| Vec::new()).await;
        if matches!(releases, [Level6 | Level7, ..]) {
            level_6::configure(&mut cluster);
        }
        let ports = matches!(releases, [Level7, ..]).then(|| level_7::configure(&mut cluster));
        for (id, release) in (1..).zip(releases) {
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

    async fn replace(&mut self, id: i32, release: Release) {
        self.cluster.stop(id).await;
        self.load.progress().await;
        self.restart(id, release).await;
    }

    async fn restart(&mut self, id: i32, release: Release) {
        println!("starting node {id} with the {release:?} release");
        self.cluster.node(id).set_program(&release.program());
        self.cluster.restart(id).await;
        self.cluster.in_sync().await;
        self.load.progress().await;
    }

    /// Makes node `id` the active controller, and writes enough metadata that the other nodes compare the hash of their
    /// replayed metadata with its own.
    async fn control_from(&self, id: i32) -> Result<(), Error> {
        eventually("the controller moves", || async {
            let output = New.output(&self.bootstrap, &format!("quorum transfer {id}"));
            if self.cluster.controller().await == id { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
        change_metadata(&self.client, TOPIC, DIGEST_INTERVAL).await
    }

    fn assert_level(&self, level: i16, can_finalize: bool) {
        let status = New.json(&self.bootstrap, "cluster upgrade status");
        assert_eq!(status["level"], level, "{status}");
        assert_eq!(status["can_finalize"], can_finalize, "{status}");
    }

    /// Asserts that every node refuses to finalize the upgrade, and that the refusal names exactly the nodes in
    /// `old`.
    fn assert_blocked_by(&self, old: &[i32]) {
        for address in self.cluster.bootstrap() {
            let refusal = New.refusal(&address, "cluster upgrade finalize");
            let is_named = |id: &i32| refusal.contains(&format!("node {id} supports only"));
            assert_eq!((1..=3).filter(is_named).collect::<Vec<_>>(), old, "{refusal}");
        }
        self.assert_level(1, false);
    }

    fn finalize(&self) {
        New.run(&self.bootstrap, "cluster upgrade finalize --dry-run");
        self.assert_level(1, true);
        New.run(&self.bootstrap, "cluster upgrade finalize");
        self.assert_level(FORMAT_LEVEL_MAX, false);
    }

    /// Finalizes the upgrade from format level `level` (the version of the on-disk and protocol formats). Asserts that
    /// the release `old` is then refused if the level rose, and still starts otherwise.
    async fn finalize_from(&mut self, level: i16, old: Release) {
        let has_newer_level = FORMAT_LEVEL_MAX > level;
        self.assert_level(level, has_newer_level);
        New.run(&self.bootstrap, "cluster upgrade finalize");
        self.assert_level(FORMAT_LEVEL_MAX, false);
        if has_newer_level {
            self.assert_release_is_refused(2, old).await;
        } else {
            self.replace(2, old).await;
        }
    }

    async fn assert_release_is_refused(&mut self, id: i32, release: Release) {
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

    async fn assert_journal_is_refused_until_replayed(&mut self, id: i32) {
        self.cluster.expect_errors("unreplayed-journal");
        let node = self.cluster.node(id);
        node.set_program(&Old.program());
        node.start();
        let exit = node.exit().await;
        assert!(!exit.status.success() && exit.log.contains("unreplayed-journal"), "{exit:?}");
        let mut fsck = std::process::Command::new(New.program());
        let output = fsck.args(["fsck", node.setting("data.dir"), "--repair"]).output();
        let output = output.expect("it runs");
        assert!(output.status.success(), "{output:?}");
    }

    async fn finish(self) {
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

fn checksums(path: &Path) -> BTreeMap<PathBuf, u32> {
    if path.is_file() {
        return [(path.to_owned(), crc32c::crc32c(&fs::read(path).expect("readable")))].into();
    }
    let entries = fs::read_dir(path).expect("a directory");
    entries.flat_map(|entry| checksums(&entry.expect("an entry").path())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_1_cluster_under_load_is_upgraded_node_by_node_and_finalized() -> Result<(), Error>
{
    let mut upgrade = Upgrade::start([Old; 3]).await?;
    let client = &upgrade.client.clone();
    seed::create_topics(client).await?;
    let mut open_transaction = seed::write(client).await?;
    let transactions = TransactionLoad::start(client).await?;
    upgrade.assert_blocked_by(&[1, 2, 3]);

    upgrade.replace(1, New).await;
    for controller in [2, 1] {
        upgrade.control_from(controller).await?;
        upgrade.assert_blocked_by(&[2, 3]);
    }
    upgrade.replace(2, New).await;
    upgrade.replace(3, New).await;
    upgrade.assert_level(1, true);
    seed::check(client).await?;
    old_clients::check(&upgrade.cluster).await;

    upgrade.replace(1, Old).await;
    upgrade.control_from(1).await?;
    upgrade.assert_blocked_by(&[1]);
    upgrade.replace(1, New).await;

    upgrade.finalize();
    let refusal = New.refusal(&upgrade.bootstrap, "cluster upgrade finalize --level 1");
    assert!(refusal.contains("downgrade is not supported"), "{refusal}");
    old_clients::check(&upgrade.cluster).await;
    upgrade.assert_release_is_refused(2, Old).await;

    seed::check(client).await?;
    open_transaction.commit().await?;
    seed::wait_for_committed(client, seed::TRANSACTIONAL, &["committed", "open"]).await;
    seed::overwrite_and_compact(client, 2).await?;
    println!("{} transactions committed exactly once", transactions.check(client).await?);
    upgrade.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_founded_by_both_releases_survives_crashes_at_level_1() -> Result<(), Error> {
    let mut upgrade = Upgrade::start([New, New, Old]).await?;
    upgrade.assert_blocked_by(&[3]);
    // Each release recovers what the other left behind in a crash; the old one after a replay of the journal.
    upgrade.cluster.kill(1);
    upgrade.assert_journal_is_refused_until_replayed(1).await;
    upgrade.restart(1, Old).await;
    upgrade.cluster.kill(3);
    upgrade.restart(3, New).await;
    (1..=3).for_each(|id| upgrade.cluster.kill(id));
    (1..=3).for_each(|id| upgrade.cluster.launch(id));
    upgrade.cluster.ready().await;
    upgrade.cluster.in_sync().await;
    upgrade.replace(1, New).await;
    upgrade.finalize();
    upgrade.finish().await;
    Ok(())
}

/// Commands that store state which needs version 3 or 5 of the cluster's formats, such as quotas and group configs,
/// each paired with a command that shows that state.
const LEVEL_5_STATE: [(&str, &str); 3] = [
    ("quota set --user alice producer_byte_rate=1234567", "quota list"),
    ("group config workers --set share.record.lock.duration.ms=23456", "group config workers"),
    ("topic config payments --set max.message.bytes=3456789", "topic config payments"),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_level_5_cluster_under_load_is_upgraded_and_goes_back() -> Result<(), Error> {
    let mut upgrade = Upgrade::start([Level5; 3]).await?;
    let (client, bootstrap) = (&upgrade.client.clone(), &upgrade.bootstrap.clone());
    seed::create_topics(client).await?;
    let mut open_transaction = seed::write(client).await?;
    let transactions = TransactionLoad::start(client).await?;
    upgrade.assert_level(5, false);
    for (change, _) in LEVEL_5_STATE {
        Level5.run(bootstrap, change);
    }

    for release in [New, Level5, New] {
        upgrade.replace(1, release).await;
        for controller in [2, 1] {
            upgrade.control_from(controller).await?;
        }
        upgrade.replace(2, release).await;
        // The other release finds a journal to replay.
        upgrade.cluster.kill(3);
        upgrade.restart(3, release).await;
        seed::check(client).await?;
        old_clients::check_commands(&upgrade.cluster, Level5);
        for (change, show) in LEVEL_5_STATE {
            let (_, value) = change.split_once('=').expect("a setting");
            let shown = release.json(bootstrap, show).to_string();
            assert!(shown.contains(value), "`kontiki {show}` printed {shown}");
        }
    }

    upgrade.finalize_from(5, Level5).await;
    open_transaction.commit().await?;
    seed::wait_for_committed(client, seed::TRANSACTIONAL, &["committed", "open"]).await;
    seed::overwrite_and_compact(client, 2).await?;
    println!("{} transactions committed exactly once", transactions.check(client).await?);
    upgrade.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_6_cluster_with_a_bucket_and_a_link_is_upgraded_and_goes_back() -> Result<(), Error>
{
    upgrade_with_features(6, Level6).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_7_cluster_with_schemas_is_upgraded_and_goes_back() -> Result<(), Error> {
    upgrade_with_features(7, Level7).await
}

/// The features that need version 6 or 7 of the cluster's formats (tiered storage, links and the schema registry),
/// which a test keeps in use during an upgrade.
struct Features {
    tier_and_link: TierAndLink,
    schemas: Option<Schemas>,
}

impl Features {
    async fn advance(&mut self, release: Release) {
        self.tier_and_link.advance(release).await;
        if let Some(schemas) = &mut self.schemas {
            schemas.advance(release).await;
        }
    }
}

async fn upgrade_with_features(level: i16, old: Release) -> Result<(), Error> {
    let mut upgrade = Upgrade::start([old; 3]).await?;
    let (client, bootstrap) = (&upgrade.client.clone(), &upgrade.bootstrap.clone());
    seed::create_topics(client).await?;
    let mut open_transaction = seed::write(client).await?;
    let transactions = TransactionLoad::start(client).await?;
    upgrade.assert_level(level, false);
    let mut features = Features {
        tier_and_link: TierAndLink::start(&upgrade.cluster, old).await,
        schemas: (level >= 7).then(|| Schemas::start(&upgrade.cluster, old)),
    };
    features.advance(old).await;

    for release in [New, old, New] {
        upgrade.replace(1, release).await;
        for (controller, commands) in [(2, New), (1, old)] {
            upgrade.control_from(controller).await?;
            features.advance(commands).await;
        }
        upgrade.replace(2, release).await;
        // The other release finds a journal to replay.
        upgrade.cluster.kill(3);
        upgrade.restart(3, release).await;
        features.advance(release).await;
        seed::check(client).await?;
        old_clients::check_commands(&upgrade.cluster, old);
    }

    upgrade.finalize_from(level, old).await;
    features.advance(New).await;
    New.run(bootstrap, "link promote old");
    open_transaction.commit().await?;
    seed::wait_for_committed(client, seed::TRANSACTIONAL, &["committed", "open"]).await;
    seed::overwrite_and_compact(client, 2).await?;
    println!("{} transactions committed exactly once", transactions.check(client).await?);
    upgrade.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreplicated_level_1_logs_survive_full_restarts_back_and_forward() -> Result<(), Error> {
    restart_back_and_forward(Old).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreplicated_level_5_logs_survive_full_restarts_back_and_forward() -> Result<(), Error> {
    restart_back_and_forward(Level5).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreplicated_level_6_logs_survive_full_restarts_back_and_forward() -> Result<(), Error> {
    restart_back_and_forward(Level6).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreplicated_level_7_logs_survive_full_restarts_back_and_forward() -> Result<(), Error> {
    restart_back_and_forward(Level7).await
}

/// Restarts the whole cluster alternately with the old and the new release. With one replica, no peer can hide
/// that a release misreads the other's files, or trusts its own outdated ones.
async fn restart_back_and_forward(old: Release) -> Result<(), Error> {
    let settings = [SETTINGS, &[("default.replication.factor", "1")]].concat();
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    let bootstrap = &cluster.bootstrap().join(",");
    for (round, release) in (0..).zip([old, New, old, New]) {
        for id in 1..=3 {
            cluster.node(id).set_program(&release.program());
            cluster.launch(id);
        }
        cluster.ready().await;
        let client = &cluster.client().await;
        if round == 0 {
            seed::create_topics(client).await?;
        } else {
            seed::wait_for_compacted(client, round - 1).await;
            assert_eq!(seed::read(client, "recreated", false).await?, [(round - 1).to_string()]);
            release.run(bootstrap, "topic delete recreated");
        }
        release.run(bootstrap, "topic create recreated --assign 0=1");
        let producer = cluster.client().await.producer(ProducerConfig::default());
        producer.send(Record::to("recreated").value(round.to_string())).await?.await?;
        seed::overwrite_and_compact(client, round).await?;
        for id in 1..=3 {
            cluster.stop(id).await;
        }
    }
    cluster.finish();
    Ok(())
}
