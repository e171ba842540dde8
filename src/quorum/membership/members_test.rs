//! Changes of the quorum: those left half way, and what becomes of members that are silent, replaced or removed.

use std::path::Path;

use parking_lot::Mutex;

use super::*;
use crate::net::{BoxFuture, Error, Identity, Reply};
use crate::protocol::native::Frame;
use crate::store::state_machine::Fault;
use crate::transport::{Router, Transport};
use crate::{MetaDirectory, Quorum, QuorumConfig};
use crate::types::HostPort;

/// Nodes of this process, which reach each other.
#[derive(Debug, Default)]
struct Nodes(Mutex<BTreeMap<HostPort, Quorum>>);

/// The way of one node to the others. A controller that gets only anonymous calls takes itself for deaf, and hands over.
#[derive(Debug)]
struct Wire(NodeHello, Arc<Nodes>);

impl Router for Wire {
    fn call(&self, to: HostPort, frame: Frame) -> BoxFuture<'static, Result<Reply, Error>> {
        let (from, node) = (self.0.clone(), self.1.0.lock().get(&to).cloned());
        Box::pin(async move {
            let node = node.ok_or_else(|| Error::Lost("nobody is there".to_owned()))?;
            node.on_frame(Some(from), frame).await.map_err(Error::Remote)
        })
    }

    fn probe(&self, _: HostPort) -> BoxFuture<'static, ProbeOutcome> {
        Box::pin(async { ProbeOutcome::Unknown("nobody is asked".to_owned()) })
    }
}

fn address(node: i32) -> HostPort {
    HostPort { host: "node".to_owned(), port: u16::try_from(node).expect("a small number") }
}

/// Opens a node, which forms a cluster with itself or joins that of node 1.
async fn start(nodes: &Arc<Nodes>, home: &Path, node: i32) -> Quorum {
    let path = home.join(node.to_string());
    let directory = MetaDirectory::open_or_format(&path, NodeId(node)).expect("a new directory");
    let identity = Arc::new(Identity::new(NodeId(node), directory.directory_id(), None));
    let mut config = QuorumConfig::new(directory, address(node));
    config.fault = Fault::new(|_| {});
    let Identity { node_id, directory_id, incarnation, .. } = *identity;
    let hello = NodeHello { node_id, directory_id, incarnation, broker_epoch: identity.broker_epoch() };
    let transport = Transport::Router(Arc::new(Wire(hello, nodes.clone())));
    let quorum = Quorum::open(config, identity, transport).await.expect("opened");
    nodes.0.lock().insert(address(node), quorum.clone());
    quorum.form_or_join(&[(NodeId(1), address(1))]).await.expect("a member");
    // A node can learn of its membership before that is committed, and no other change is taken until then.
    let mut server = quorum.inner.raft.server_metrics();
    while server.borrow_watched().committed_membership_config.get_node(&quorum.inner.me).is_none() {
        server.changed().await.expect("Raft runs");
    }
    quorum
}

/// Returns when so many memberships are in force.
async fn memberships(raft: &Raft, count: usize) {
    let mut server = raft.server_metrics();
    while server.borrow_watched().membership_config.get_joint_config().len() != count {
        server.changed().await.expect("Raft runs");
    }
}

/// Returns when a change to these voters is complete.
async fn committed_voters(raft: &Raft, voters: &BTreeSet<RaftNodeId>) {
    let (mut server, wanted) = (raft.server_metrics(), std::slice::from_ref(voters));
    while server.borrow_watched().committed_membership_config.get_joint_config()[..] != *wanted {
        server.changed().await.expect("Raft runs");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_was_left_half_way_is_finished() {
    let (nodes, home) = (Arc::<Nodes>::default(), tempfile::tempdir().expect("a directory"));
    let one = start(&nodes, home.path(), 1).await;
    let two = start(&nodes, home.path(), 2).await;
    let three = start(&nodes, home.path(), 3).await;
    let raft = &one.inner.raft;
    // Adding one voter would take a single entry.
    let voters = BTreeSet::from([one.inner.me, two.inner.me, three.inner.me]);
    tokio::select! {
        biased; // Whoever makes the change is gone before its second entry.
        () = memberships(raft, 2) => {}
        done = set_voters(raft, voters.clone()) => panic!("it was not interrupted: {done:?}"),
    }
    let finished = tasks::timeout(Duration::from_secs(30), memberships(raft, 1)).await;
    finished.expect("one membership is in force");
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    assert_eq!(members.voter_ids().collect::<BTreeSet<_>>(), voters);
    three.halt().await;
    two.halt().await;
    one.halt().await;
}

/// It was heard a moment ago, and after a wipe a new disk answers at its address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_has_just_gone_counts_for_no_change() {
    let (nodes, home) = (Arc::<Nodes>::default(), tempfile::tempdir().expect("a directory"));
    let one = start(&nodes, home.path(), 1).await;
    let two = start(&nodes, home.path(), 2).await;
    let three = start(&nodes, home.path(), 3).await;
    let (raft, me, stays, gone) = (&one.inner.raft, one.inner.me, two.inner.me, three.inner.me);
    let voters = BTreeSet::from([me, stays, gone]);
    // The controller does not know of this change, and may write its second entry first.
    let changed = set_voters(raft, voters.clone()).await;
    let agreed = tasks::timeout(Duration::from_secs(30), committed_voters(raft, &voters)).await;
    assert!(agreed.is_ok(), "there are not three voters: {changed:?}");
    nodes.0.lock().remove(&address(3));
    three.halt().await;

    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let present = Present { me, members, heard: voters.clone(), caught_up: voters.clone(), voters };
    let refused = present.check_majorities(raft, &BTreeSet::from([me, gone])).await;
    assert!(refused.is_err_and(|reason| reason.contains("voters answer")));
    assert_eq!(present.check_answers(raft, gone).await, Err("node 3 does not answer".to_owned()));
    let remaining = BTreeSet::from([me, stays]);
    let agreed = async { while present.check_majorities(raft, &remaining).await.is_err() {} };
    tasks::timeout(Duration::from_secs(30), agreed).await.expect("the others can agree");
    two.halt().await;
    one.halt().await;
}

#[test]
fn only_a_member_that_never_answers_is_silent() {
    let begin = time::now();
    let unknown = ProbeOutcome::Unknown("no answer".to_owned());
    let is_silent = |probes: &[(u64, &ProbeOutcome)]| {
        let mut silent = Silent::default();
        let verdicts = probes
            .iter()
            .map(|(at, found)| silent.note(7, found, begin + Duration::from_secs(*at)));
        verdicts.last().expect("a probe")
    };
    assert!(is_silent(&[(0, &unknown), (9, &unknown), (11, &unknown)]));
    assert!(!is_silent(&[(0, &unknown), (11, &unknown)]), "nobody asked meanwhile");
    assert!(!is_silent(&[
        (0, &unknown),
        (5, &ProbeOutcome::Refused),
        (9, &unknown),
        (11, &unknown)
    ]));
}

/// Disks by their owners.
fn members(
    configs: &[&[RaftNodeId]],
    owners: &[(RaftNodeId, i32)],
) -> Membership<RaftNodeId, Member> {
    let configs = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
    let member = |node| Member { node_id: NodeId(node), peer: address(node) };
    let nodes: BTreeMap<_, _> = owners.iter().map(|(id, node)| (*id, member(*node))).collect();
    Membership::new(configs, nodes).expect("all are known")
}

/// Whichever has the smaller id.
#[test]
fn an_operator_means_the_disk_that_a_node_runs_on() {
    for (lost, present) in [(13, 23), (23, 13)] {
        let quorum = |voters: &[RaftNodeId]| {
            let members = members(&[voters], &[(11, 1), (12, 2), (lost, 3), (present, 3)]);
            Present {
                me: 11,
                voters: members.voter_ids().collect(),
                members: Arc::new(StoredMembershipOf::<TypeConfig>::new(None, members)),
                heard: BTreeSet::from([11, 12, present]),
                caught_up: BTreeSet::from([11, 12, present]),
            }
        };
        let (add, remove) = (
            ControllerRequest::AddVoter { node_id: NodeId(3) },
            ControllerRequest::RemoveVoter { node_id: NodeId(3) },
        );
        let next = |voters: &[RaftNodeId], request| match quorum(voters).plan(request) {
            Ok(Planned::Voters(next)) => next,
            _ => panic!("no change of the voters"),
        };
        assert_eq!(next(&[11, 12, lost], &remove), BTreeSet::from([11, 12]));
        assert_eq!(next(&[11, 12], &add), BTreeSet::from([11, 12, present]));
        assert_eq!(next(&[11, 12, lost], &add), BTreeSet::from([11, 12, present]));
        for (voters, request) in [(&[11, 12][..], &remove), (&[11, 12, present], &add)] {
            assert!(matches!(quorum(voters).plan(request), Ok(Planned::Nothing)));
        }
    }
}

#[test]
fn a_voter_that_goes_learns_on_unless_another_disk_took_its_place() {
    let unfinished = |configs: &[&[RaftNodeId]], owners: &[(RaftNodeId, i32)]| {
        let members = members(configs, owners);
        unfinished_change(&members).map(|next| (next.clone(), keeps_former(&members, &next)))
    };
    let owners = [(11, 1), (12, 2), (13, 3), (23, 3), (14, 4)];
    let voters = |ids: &[RaftNodeId]| ids.iter().copied().collect::<BTreeSet<_>>();
    assert_eq!(unfinished(&[&[11, 12, 13]], &owners), None);
    let replaced = unfinished(&[&[11, 12, 13], &[11, 12, 23]], &owners);
    assert_eq!(replaced, Some((voters(&[11, 12, 23]), false)));
    let removed = unfinished(&[&[11, 12, 14], &[11, 12]], &owners);
    assert_eq!(removed, Some((voters(&[11, 12]), true)));
}
