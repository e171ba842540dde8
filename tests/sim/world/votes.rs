//! Checks that a node remembers each Raft vote that it has granted.

use kontiki_net::Reply;
use kontiki_protocol::codec::decode;
use kontiki_protocol::protocol::native::Frame;
use kontiki_protocol::types::{NodeId, RaftNodeId};
use kontiki_quorum::log_store::LogStore;
use kontiki_quorum::raft::{LogId, TypeConfig, Vote};
use openraft::raft::VoteResponse;
use openraft::storage::RaftLogReader;

use super::Cluster;

/// The receiver, whether it is a pre-vote, the vote, the candidate's last entry, and whether it follows a transfer.
type Ballot = (RaftNodeId, bool, Vote, Option<LogId>, bool);

impl Cluster {
    pub(super) fn on_ballot(&self, node: NodeId, ballot: &Frame, reply: &Reply) {
        let (_, is_pre_vote, vote, ..): Ballot = ballot.body().expect("it was answered");
        let answer: VoteResponse<TypeConfig> =
            decode("vote", &reply.body, 1 << 16).expect("an answer");
        if answer.vote_granted && !is_pre_vote {
            self.state.lock().vote = Some((node, vote));
        }
    }

    pub(super) async fn check_vote(&self, node: NodeId) {
        let (granted, log) = self.host(node, |host| (host.granted, host.home.join("meta/log")));
        if granted.is_some() {
            let known =
                LogStore::open(&log).expect("a sound log").read_vote().await.expect("a sound log");
            assert!(
                known >= granted,
                "{node} has granted {granted:?}, and knows only of {known:?}"
            );
        }
    }
}
