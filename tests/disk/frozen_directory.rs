//! Tests a broker with two log directories, one of which is on a frozen file system.

use kontiki::client::NewTopic;
use kontiki_protocol::types::{NodeId, time};

use crate::POSSIBLE;
use crate::harness::Cluster;
use crate::volume::Volume;
use crate::workload::Load;

/// Thaws the volume when dropped. That must precede the cluster's drop, because a process that waits for a frozen disk
/// cannot be killed.
struct Frozen<'a>(&'a Volume);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.0.thaw_if_frozen();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_to_the_other_directory_continue() {
    let volume = Volume::new(256, "defaults", None).expect(POSSIBLE);
    let (bad, good) = (volume.path().join("logs"), tempfile::tempdir().expect("a directory"));
    let dirs = ("log.dirs".to_owned(), format!("{},{}", bad.display(), good.path().display()));
    let mut cluster =
        Cluster::start_in(&[], |id| Vec::from_iter((id == 1).then(|| dirs.clone()))).await;
    let topics = [("a", [1, 2, 3]), ("b", [1, 2, 3]), ("c", [2, 1, 3]), ("d", [2, 1, 3])];
    for (name, replicas) in topics {
        // No write is acknowledged without broker 1.
        let mut topic = NewTopic::new(name).config("min.insync.replicas", "3");
        topic.assignments.insert(0, replicas.map(NodeId).into());
        cluster.client().await.admin().create_topic(topic).await.expect("created");
    }
    let (mut hung, mut healthy) = (Vec::new(), Vec::new());
    for (name, _) in topics {
        let load = Load::start(&cluster, name).await;
        let loads = if bad.join(format!("{name}-0")).exists() { &mut hung } else { &mut healthy };
        loads.push(load);
    }
    assert_eq!((hung.len(), healthy.len()), (2, 2));

    volume.freeze().expect(POSSIBLE);
    let (frozen, since) = (Frozen(&volume), time::now());
    tokio::join!(healthy[0].progress(), healthy[1].progress());
    eprintln!("frozen directory: 100 more records in the other after {:?}", since.elapsed());
    cluster.other_leader("a", 0, &[1]).await;
    tokio::join!(healthy[0].progress(), healthy[1].progress());

    drop(frozen);
    cluster.in_sync().await;
    for load in hung.into_iter().chain(healthy) {
        load.progress().await;
        load.check(&cluster).await;
    }
    cluster.finish();
}
