//! Tests copies of nodes that run beside their originals, real address changes, and
//! `kontiki cluster clone`.

use std::io::Read;
use std::net::TcpStream;

use serde_json::json;
use tokio::sync::Mutex;

use super::*;
use crate::harness::kafka::{Connection, api_versions};
use crate::tools::run;

const PEERS: &str = "controller.quorum.voters";

/// Returns a stopped cluster, a stopped copy of it on other ports, and the ledger of its
/// acknowledged records.
async fn with_copy() -> (Cluster, Cluster, Ledger) {
    // The harness runs two clusters at a time: two tests that hold one each would wait for each other.
    static TAKING_TWO: Mutex<()> = Mutex::const_new(());
    let _taking = TAKING_TWO.lock().await;
    let copy = Cluster::prepare(&[], |_| Vec::new()).await;
    let (mut live, ledger) = with_records().await;
    kill_all(&mut live);
    live.ids().into_iter().for_each(|id| replace(&data(&live, id), &data(&copy, id)));
    (live, copy, ledger)
}

fn peers(cluster: &mut Cluster) -> String {
    cluster.node(1).setting(PEERS).to_owned()
}

async fn is_held_back(copy: &Cluster, id: i32, words: &str) {
    not_ready_because(copy, id, words).await;
    assert!(TcpStream::connect(("127.0.0.1", copy.client_port(id))).is_err());
    let deleted = copy.http(id, "DELETE", &format!("/v1/topics/{TOPIC}?force=true"), None);
    assert_eq!(deleted.expect("answered").status, 503);
}

async fn is_unharmed(mut live: Cluster, ledger: &Ledger) {
    live.ready().await;
    live.in_sync().await;
    assert_eq!(voters(&live), peers(&mut live));
    ledger.check(&live).await;
    live.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_cluster_stays_out_until_it_is_cloned() {
    let (mut live, mut copy, ledger) = with_copy().await;
    start_nodes(&mut live, &[1, 2, 3]).await;
    live.kill(3);
    for (id, words) in [(3, "is a copy"), (2, "node 2 is running"), (1, "node 1 is running")] {
        copy.launch(id);
        is_held_back(&copy, id, words).await;
    }
    kill_all(&mut live);
    start_nodes(&mut live, &[1, 2, 3]).await;

    let new_peers = peers(&mut copy);
    let dirs = [1, 2, 3].map(|id| data(&copy, id).display().to_string());
    let clone = |more: &[&str]| run(&[&["cluster", "clone", "--peers", &new_peers], more].concat());
    let (code, said) = clone(&[&dirs[0]]);
    assert!(code == 1 && said.to_string().contains("in use"), "{said}");
    kill_all(&mut copy);
    let first = data(&copy, 1);
    let files = ["meta/identity", "meta/log/db", "logs/meta.properties"].map(|it| first.join(it));
    let contents = || files.each_ref().map(|file| fs::read(file).expect("readable"));
    let before = contents();
    let live_logs = data(&live, 1).join("logs").display().to_string();
    assert_eq!(clone(&[&dirs[0], "--log-dirs", &live_logs]).0, 1);
    let (_, planned) = clone(&[&dirs[0], "--dry-run"]);
    assert!(contents() == before, "a refusal and a dry run change nothing");
    assert_eq!(clone(&[&dirs[0]]).0, 0);

    // As after a crash before the log directory was converted.
    fs::write(&files[2], &before[2]).expect("written");
    fs::write(first.join("meta/clone-unfinished"), "").expect("written");
    copy.launch(1);
    assert!(copy.node(1).exit().await.log.contains("was interrupted; run it again"));
    assert_eq!(clone(&[&dirs[0], &dirs[1], &dirs[2]]).0, 0);

    start_nodes(&mut copy, &[1, 2, 3]).await;
    let id =
        |it: &Cluster| it.get(1, "/v1/cluster").expect("answered").json()["cluster_id"].clone();
    assert_eq!([&id(&copy), &id(&live)], [&planned["cluster_id"], &planned["source_cluster_id"]]);
    assert_ne!(id(&copy), id(&live));
    assert_eq!(voters(&copy), new_peers);
    ledger.check(&copy).await;
    copy.client().await.admin().delete_topic(TOPIC).await.expect("deleted");
    is_unharmed(live, &ledger).await;
    copy.expect_errors("is a copy");
    copy.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_node_that_names_the_live_nodes_stays_out() {
    let (mut live, mut copy, ledger) = with_copy().await;
    start_nodes(&mut live, &[1, 2, 3]).await;
    copy.ids().into_iter().for_each(|id| copy.node(id).set(PEERS, &peers(&mut live)));
    // A cloned machine that kept the original's settings.
    copy.node(1).set("advertised.peer.listener", live.node(1).setting("peer.listener"));
    for (id, while_down) in [(1, "does not lead to this process"), (2, "the original ran after")] {
        live.kill(id);
        copy.launch(id);
        is_held_back(&copy, id, while_down).await;
        live.restart(id).await;
        is_held_back(&copy, id, "is running at").await;
        live.kill(id);
        live.restart(id).await;
    }

    // One node is enough for a clone.
    let (dir, alone) = (data(&copy, 3), format!("3@127.0.0.1:{}", copy.peer_port(3)));
    let (_, said) = run(&["cluster", "clone", &dir.display().to_string(), "--peers", &alone]);
    assert_eq!(said["dropped"], json!([1, 2]), "{said}");
    kill_all(&mut copy);
    copy.node(3).set(PEERS, &alone);
    copy.restart(3).await;
    assert_eq!(voters(&copy), alone);
    assert!(has_topic(&copy, 3, TOPIC));
    is_unharmed(live, &ledger).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_move_and_never_call_their_old_addresses_again() {
    let (mut old, mut moved, ledger) = with_copy().await;
    start_nodes(&mut moved, &[1, 2]).await;
    assert_eq!(voters(&moved), peers(&mut moved), "the absent node has moved too");
    start_nodes(&mut old, &[1, 2, 3]).await;
    moved.kill(1);
    start_nodes(&mut moved, &[1]).await;
    start_nodes(&mut moved, &[3]).await;
    ledger.check(&moved).await;
    moved.client().await.admin().delete_topic(TOPIC).await.expect("deleted");
    is_unharmed(old, &ledger).await;
    moved.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_moves_and_its_old_disk_cannot_come_back() {
    let (mut live, mut new, ledger) = with_copy().await;
    start_nodes(&mut live, &[1, 2, 3]).await;
    live.stop(3).await;
    replace(&data(&live, 3), &data(&new, 3));
    new.node(3).set(PEERS, &peers(&mut live));
    new.restart(3).await;
    live.in_sync().await;
    live.launch(3);
    is_held_back(&live, 3, "node 3 is running").await;
    assert!(voters(&live).ends_with(new.node(3).setting("peer.listener")));
    ledger.check(&live).await;
    new.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_broker_that_was_replaced_closes_its_client_connections() {
    let (mut live, mut new, _) = with_copy().await;
    start_nodes(&mut live, &[1, 2, 3]).await;
    let connect = |id| {
        let mut kafka = Connection::to(&format!("127.0.0.1:{}", live.client_port(id)));
        kafka.call(3, &api_versions());
        kafka
    };
    let (mut kept, mut dismissed) = (connect(1), connect(3));
    live.pause(3);
    replace(&data(&live, 3), &data(&new, 3));
    new.node(3).set(PEERS, &peers(&mut live));
    new.restart(3).await;
    live.resume(3);
    assert_eq!(dismissed.stream.read(&mut [0]).expect("the connection is closed"), 0);
    assert_eq!(kept.call(3, &api_versions()).error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_finds_an_original_that_was_silent_at_first() {
    let (mut live, mut copy, ledger) = with_copy().await;
    start_nodes(&mut live, &[1, 2, 3]).await;
    copy.node(1).set(PEERS, &peers(&mut live));
    copy.node(1).set("advertised.peer.listener", live.node(1).setting("peer.listener"));
    live.kill(1);
    let silent = std::net::TcpListener::bind(("127.0.0.1", live.peer_port(1))).expect("bound");
    copy.launch(1);
    is_held_back(&copy, 1, "no other node has connected").await;
    drop(silent);
    live.restart(1).await;
    is_held_back(&copy, 1, "is running at").await;
    is_unharmed(live, &ledger).await;
}
