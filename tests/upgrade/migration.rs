//! Tests the migration of a stopped cluster from each release that is too old to roll.

use std::path::PathBuf;

use kontiki::client::Error;
use kontiki_control::metadata::FORMAT_LEVEL_MIN;

use crate::harness::{eventually, kontiki};
use crate::old_clients;
use crate::release::Release::{self, Level5, Level6, Level7, New, Old};
use crate::upgrade::{Contents, Upgrade, checksums};

#[derive(Clone, Copy)]
enum End {
    Stopped,
    Killed,
}

/// One test for each release and each way in which its cluster ends. Together they start the nodes in every order.
macro_rules! migrations {
    ($($name:ident: $old:ident, $end:ident, $order:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() -> Result<(), Error> {
            Box::pin(migrate($old, End::$end, $order)).await
        }
    )*};
}

migrations! {
    a_stopped_level_1_cluster_is_migrated: Old, Stopped, [1, 2, 3];
    a_killed_level_1_cluster_is_migrated: Old, Killed, [3, 2, 1];
    a_stopped_level_5_cluster_is_migrated: Level5, Stopped, [1, 3, 2];
    a_killed_level_5_cluster_is_migrated: Level5, Killed, [2, 1, 3];
    a_stopped_level_6_cluster_is_migrated: Level6, Stopped, [2, 3, 1];
    a_killed_level_6_cluster_is_migrated: Level6, Killed, [3, 1, 2];
    a_stopped_level_7_cluster_is_migrated: Level7, Stopped, [3, 2, 1];
    a_killed_level_7_cluster_is_migrated: Level7, Killed, [1, 3, 2];
}

async fn migrate(old: Release, end: End, [first, second, late]: [i32; 3]) -> Result<(), Error> {
    let mut upgrade = Upgrade::start(old).await?;
    let mut contents = Contents::write(&upgrade, old).await?;
    assert_cannot_roll(&mut upgrade, first).await;
    upgrade.restart(first, old).await;
    upgrade.assert_level(old.level(), false);

    let cluster = &mut upgrade.cluster;
    for id in [late, second, first] {
        match end {
            End::Stopped => cluster.stop(id).await,
            End::Killed => cluster.kill(id),
        }
        cluster.node(id).set_program(&New.program());
    }
    // A majority migrates, and crashes as soon as its controller has begun.
    [first, second].into_iter().for_each(|id| cluster.launch(id));
    eventually("the migration begins", || {
        let logs = [first, second].map(|id| cluster.node(id).log()).concat();
        std::future::ready(if logs.contains("migrating the cluster") { Ok(()) } else { Err(logs) })
    })
    .await;
    [first, second].into_iter().for_each(|id| cluster.kill(id));
    [second, first].into_iter().for_each(|id| cluster.launch(id));
    for id in [first, second] {
        cluster.node_ready(id).await;
    }
    upgrade.restart(late, New).await;

    upgrade.assert_level(FORMAT_LEVEL_MIN, true);
    contents.advance(&upgrade, New).await?;
    old_clients::check(&upgrade.cluster, old).await;
    upgrade.assert_release_is_refused(late, old).await;
    upgrade.finalize();
    contents.finish(&upgrade).await?;
    upgrade.finish().await;
    Ok(())
}

/// Starts the new binary on one node of a running old cluster. It must name the remedy and leave the partitions alone.
async fn assert_cannot_roll(upgrade: &mut Upgrade, id: i32) {
    const REMEDY: &str = "stop all nodes";
    let cluster = &mut upgrade.cluster;
    cluster.stop(id).await;
    let directory = PathBuf::from(cluster.node(id).setting("data.dir"));
    let stored =
        || [checksums(&directory.join("logs")), checksums(&directory.join("meta/identity"))];
    let before = stored();
    let mut check = kontiki();
    check.args(["config", "check", "--node-id", &id.to_string(), "--data"]).arg(&directory);
    let checked = check.output().expect("the binary starts");
    assert!(String::from_utf8_lossy(&checked.stdout).contains(REMEDY), "{checked:?}");

    cluster.node(id).set_program(&New.program());
    cluster.launch(id);
    eventually("the log and /readyz name the remedy", || {
        let (log, ready) = (cluster.node(id).log(), cluster.get(id, "/readyz"));
        let is_named = ready.is_ok_and(|it| it.status == 503 && it.body.contains(REMEDY));
        std::future::ready(if is_named && log.contains(REMEDY) { Ok(()) } else { Err(log) })
    })
    .await;
    upgrade.load.progress().await;
    upgrade.cluster.stop(id).await;
    assert_eq!(stored(), before);
}
