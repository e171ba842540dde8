//! The causes of group rebalances. A coordinator shard notifies its observer once for each rebalance that it starts.

use std::fmt;
use std::sync::Arc;

use super::GroupShard;
use crate::types::metrics::shortened;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    MemberJoined,
    MemberLeft,
    SessionTimeout,
    /// A member did not rejoin, sync or revoke partitions in time.
    RebalanceTimeout,
    SubscriptionChanged,
    /// The leader of a classic group rejoined, as it does when it sees new topics or partitions.
    LeaderRejoined,
    StaticMemberReplaced,
    TopicsChanged,
    /// The last member of the consumer protocol has left a mixed group.
    ProtocolChanged,
    AssignmentTooLarge,
    /// A config on which the assignment of a streams group depends has changed.
    ConfigChanged,
}

impl Cause {
    /// The name of each cause, in the order of the variants.
    pub const NAMES: [&str; 11] = [
        "member_joined",
        "member_left",
        "session_timeout",
        "rebalance_timeout",
        "subscription_changed",
        "leader_rejoined",
        "static_member_replaced",
        "topics_changed",
        "protocol_changed",
        "assignment_too_large",
        "config_changed",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

/// The start of one group rebalance and its cause. Strings that clients supply are truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebalance {
    pub cause: Cause,
    /// The group's protocol: `classic`, `consumer`, `share` or `streams`.
    pub protocol: &'static str,
    /// The generation or group epoch that the rebalance ends.
    pub generation: i32,
    /// The first member that caused the rebalance, if a member did.
    pub member: Option<Culprit>,
    /// The reason that the client gave in its request.
    pub client_reason: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Culprit {
    pub id: String,
    pub client_id: String,
    pub host: String,
}

impl Culprit {
    pub(super) fn new(id: &str, client_id: &str, host: &str) -> Self {
        let [id, client_id, host] = [id, client_id, host].map(|it| shortened(it).to_owned());
        Self { id, client_id, host }
    }
}

pub trait RebalanceObserver: fmt::Debug + Send + Sync {
    fn on_rebalance(&self, group: &str, rebalance: &Rebalance);
}

impl GroupShard {
    pub fn observe_rebalances(&mut self, observer: Arc<dyn RebalanceObserver>) {
        self.observer = Some(observer);
    }

    pub(super) fn report(&self, group: &str, rebalance: Option<Rebalance>) {
        if let (Some(observer), Some(rebalance)) = (&self.observer, rebalance) {
            observer.on_rebalance(group, &rebalance);
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::coordinator::group::Caller;
    use crate::coordinator::group::consumer::RegexScope;
    use crate::coordinator::group::test_support::{Bench, GROUP, MINUTE_MS, joining};
    use crate::protocol::kafka::{ConsumerGroupHeartbeatRequest, LEAVE_EPOCH, LeavingMember};

    #[derive(Debug, Default)]
    struct Seen(Mutex<Vec<Rebalance>>);

    impl RebalanceObserver for Seen {
        fn on_rebalance(&self, group: &str, rebalance: &Rebalance) {
            assert_eq!(group, GROUP);
            self.0.lock().push(rebalance.clone());
        }
    }

    impl Seen {
        fn on(bench: &mut Bench) -> Arc<Self> {
            let seen = Arc::<Self>::default();
            bench.shard.observe_rebalances(seen.clone());
            seen
        }

        /// Each rebalance since the last call, as its cause and member.
        fn take(&self) -> Vec<String> {
            let line = |it: Rebalance| {
                format!("{} {}", it.cause.name(), it.member.map_or("-".to_owned(), |it| it.id))
            };
            self.0.lock().drain(..).map(line).collect()
        }
    }

    #[test]
    fn a_classic_group_reports_the_first_cause_of_each_rebalance() {
        let mut bench = Bench::quick();
        let seen = Seen::on(&mut bench);
        let (_, ids) = bench.stable(3);
        // The third member joined a rebalance that had begun.
        assert_eq!(seen.take(), [0, 1].map(|at| format!("member_joined {}", ids[at])));

        bench.join(&joining(&ids[1], &["range"]), 5);
        assert_eq!(seen.take(), [""; 0], "a follower that repeats itself");
        let reason = Some("poll timeout".into());
        let leaving = [LeavingMember { member_id: ids[2].clone(), reason, ..Default::default() }];
        let (changes, _) = bench.run(|shard, context| shard.leave(GROUP, &leaving, context));
        bench.take(changes);
        assert_eq!(seen.0.lock()[0].client_reason.as_deref(), Some("poll timeout"));
        assert_eq!(seen.take(), [format!("member_left {}", ids[2])]);
    }

    #[test]
    fn a_classic_group_tells_rejoins_and_timeouts_apart() {
        let mut bench = Bench::quick();
        let (_, ids) = bench.stable(1);
        let (seen, id) = (Seen::on(&mut bench), &ids[0]);
        bench.join(&joining(id, &["range"]), 5);
        bench.join(&joining(id, &["sticky", "range"]), 5);
        bench.pass(MINUTE_MS);
        let causes = ["leader_rejoined", "subscription_changed", "session_timeout"];
        assert_eq!(seen.take(), causes.map(|cause| format!("{cause} {id}")));
    }

    #[test]
    fn a_consumer_group_reports_each_new_epoch() {
        let mut bench = Bench::quick();
        let seen = Seen::on(&mut bench);
        let beat = |bench: &mut Bench, member: &'static str, member_epoch, topic: &'static str| {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: GROUP.into(),
                member_id: member.into(),
                member_epoch,
                rebalance_timeout_ms: 5_000,
                subscribed_topic_names: Some(vec![topic.into()]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let caller = Caller { version: 1, ..Default::default() };
            let (changes, reply) = bench.run(|shard, context| {
                shard.consumer_heartbeat(&request, &caller, RegexScope::default(), context)
            });
            bench.take(changes);
            reply.unwrap().member_epoch
        };
        let epoch = beat(&mut bench, "a", 0, "t");
        beat(&mut bench, "a", epoch, "t");
        assert_eq!(seen.take(), ["member_joined a"]);
        bench.replace_topic();
        bench.image.batch_index += 1;
        let epoch = beat(&mut bench, "a", epoch, "t");
        beat(&mut bench, "a", epoch, "u");
        assert_eq!(seen.take(), ["topics_changed -", "subscription_changed a"]);
        beat(&mut bench, "b", 0, "t");
        beat(&mut bench, "a", LEAVE_EPOCH, "u");
        bench.pass(MINUTE_MS);
        assert_eq!(seen.take(), ["member_joined b", "member_left a", "session_timeout b"]);
    }
}
