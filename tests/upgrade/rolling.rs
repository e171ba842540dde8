//! Tests the rolling upgrade from the previous release. `make upgrade-test` selects tests by the `level_N` in their
//! names.

use kontiki::client::{Error, ProducerConfig, Record};

use crate::harness::Cluster;
use crate::release::Release::{Level8, New};
use crate::upgrade::{Contents, SETTINGS, Upgrade};
use crate::{old_clients, seed};

#[tokio::test(flavor = "multi_thread")]
async fn a_level_8_cluster_under_load_is_upgraded_goes_back_and_is_finalized() -> Result<(), Error>
{
    let mut upgrade = Upgrade::start(Level8).await?;
    let mut contents = Contents::write(&upgrade, Level8).await?;
    for release in [New, Level8, New] {
        upgrade.replace(1, release).await;
        for (controller, commands) in [(2, New), (1, Level8)] {
            upgrade.control_from(controller).await?;
            upgrade.assert_blocked_by(if release == New { &[2, 3] } else { &[1] });
            contents.advance(&upgrade, commands).await?;
        }
        upgrade.replace(2, release).await;
        // The other release finds a journal to replay.
        upgrade.cluster.kill(3);
        upgrade.restart(3, release).await;
        contents.advance(&upgrade, release).await?;
        old_clients::check(&upgrade.cluster, Level8).await;
    }
    upgrade.finalize();
    old_clients::check(&upgrade.cluster, Level8).await;
    upgrade.assert_release_is_refused(2, Level8).await;
    contents.finish(&upgrade).await?;
    upgrade.finish().await;
    Ok(())
}

/// The old binary must be able to decode the log that it is sent, or it never finds the finalisation there.
#[tokio::test(flavor = "multi_thread")]
async fn a_level_8_node_that_missed_the_finalization_exits_and_names_the_remedy()
-> Result<(), Error> {
    let mut upgrade = Upgrade::start(Level8).await?;
    for id in 1..=3 {
        upgrade.replace(id, New).await;
    }
    upgrade.cluster.stop(3).await;
    upgrade.finalize();
    for command in ["topic create gone --replication-factor 2", "topic delete gone"] {
        New.run(&upgrade.bootstrap, command);
    }
    upgrade.cluster.expect_errors("upgrade this node");
    let node = upgrade.cluster.node(3);
    node.set_program(&Level8.program());
    node.start();
    let exit = node.exit().await;
    assert!(!exit.status.success() && exit.log.contains("upgrade this node"), "{exit:?}");
    upgrade.restart(3, New).await;
    upgrade.control_from(3).await?;
    upgrade.finish().await;
    Ok(())
}

/// Restarts the whole cluster alternately with the old and the new release. With one replica, no peer can hide
/// that a release misreads the other's files, or trusts its own outdated ones.
#[tokio::test(flavor = "multi_thread")]
async fn unreplicated_level_8_logs_survive_full_restarts_back_and_forward() -> Result<(), Error> {
    let settings = [SETTINGS, &[("default.replication.factor", "1")]].concat();
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    let bootstrap = &cluster.bootstrap().join(",");
    for (round, release) in (0..).zip([Level8, New, Level8, New]) {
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
            let yes = if matches!(release, New) { " --yes" } else { "" };
            release.run(bootstrap, &format!("topic delete recreated{yes}"));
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

/// The dry run of several changes needs level 9, and both releases refuse it before that.
#[tokio::test(flavor = "multi_thread")]
async fn apply_eases_a_limit_of_a_level_8_cluster_and_uses_the_room() -> Result<(), Error> {
    let mut upgrade = Upgrade::start(Level8).await?;
    upgrade.replace(1, New).await;
    let file = tempfile::Builder::new().suffix(".yaml").tempfile().expect("a file");
    let mut partitions = 0;
    for controller in [1, 2] {
        upgrade.control_from(controller).await?;
        for address in upgrade.cluster.bootstrap() {
            partitions += 1;
            let text = format!(
                "limits: [{{prefix: t., max_partitions: {partitions}}}]\n\
                 topics: [{{name: t.a, partitions: {partitions}}}]"
            );
            std::fs::write(&file, text).expect("writable");
            let shown = New.run(&address, &format!("apply {}", file.path().display()));
            assert!(shown.contains("Applied 2 changes."), "{shown}");
        }
    }
    upgrade.finish().await;
    Ok(())
}

/// The transaction knows its topic only by a name that has passed on, and only the brokers know of the wait.
#[tokio::test(flavor = "multi_thread")]
async fn a_level_8_deletion_and_a_shorter_retention_are_taken_back_after_the_upgrade()
-> Result<(), Error> {
    let mut upgrade = Upgrade::start(Level8).await?;
    let (bootstrap, client) = (&upgrade.bootstrap.clone(), upgrade.cluster.client().await);
    Level8.run(bootstrap, "topic create lowered --partitions 1 -c segment.ms=1");
    let producer = client.producer(ProducerConfig::default());
    for value in ["a", "b"] {
        producer.send(Record::to("lowered").value(value)).await?.await?;
    }
    Level8.run(bootstrap, "topic create reused --partitions 1");
    let mut open = client.transactional("late", seed::TRANSACTION_TIMEOUT).await?;
    open.send("reused", 0, &[(None, Some(b"first"))]).await?;
    Level8.run(bootstrap, "topic delete reused");
    Level8.run(bootstrap, "topic create reused --partitions 1");
    Level8.run(bootstrap, "topic config lowered --set retention.ms=1");
    for id in 1..=3 {
        upgrade.replace(id, New).await;
    }
    upgrade.finalize();
    // A restart makes each replica forget what only it knew.
    for id in 1..=3 {
        upgrade.replace(id, New).await;
    }
    open.commit().await?;
    New.run(bootstrap, "topic undelete reused --as returned");
    seed::wait_for_committed(&client, "returned", &["first"]).await;
    New.run(bootstrap, "topic config lowered --unset retention.ms");
    seed::wait_for_committed(&client, "lowered", &["a", "b"]).await;
    upgrade.finish().await;
    Ok(())
}
