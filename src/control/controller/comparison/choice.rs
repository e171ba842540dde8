//! Chooses the leader of a leaderless partition from the logs reported so far, or decides to wait for more reports.

use std::time::Duration;

use super::reports::LogReports;
use super::{LogPosition, spans_epoch_gap};
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// How long an election that has enough evidence still waits for the remaining replicas.
const GRACE: Duration = Duration::from_secs(2);

type Report<'a> = (NodeId, &'a LogPosition);

#[derive(Debug)]
pub(super) struct Choice<'a> {
    pub(super) leader: NodeId,
    pub(super) log: &'a LogPosition,
    /// True if the chosen log is that of an eligible leader replica (ELR), or a continuation of such a log.
    pub(super) is_clean: bool,
    /// True if the leader was chosen without comparing the logs of all replicas.
    pub(super) is_partial: bool,
}

/// Chooses a leader for a leaderless partition from the log positions that its replicas have reported. `None` if the
/// partition stays leaderless for now.
pub(super) fn choose<'a>(
    image: &'a MetadataImage,
    reports: &'a LogReports,
    id: TopicIdPartition,
) -> Option<Choice<'a>> {
    let (topic, state) = image.topic_and_partition(id)?;
    let round = reports.round(id, state.leader_epoch)?;
    let reported = state.replicas.iter().filter_map(|node| {
        let (broker_epoch, log) = round.logs.get(node)?;
        let is_current = image.broker(*node)?.broker_epoch == *broker_epoch;
        (is_current && (log.is_lost || image.can_serve(*node, id))).then_some((*node, log))
    });
    let (lost, reported) = reported.partition(|(_, log)| log.is_lost);
    let isr_at_outage = reports.isr_at_outage(image, id);
    let election = Election {
        image,
        id,
        state,
        reports,
        reported,
        lost,
        isr_at_outage,
        sync_quorum: image.sync_quorum(id).or_else(|| image.configured_quorum(id, isr_at_outage)),
    };
    let is_due = |wait: Duration| round.age >= wait || election.has_all_answers();
    let unclean = || image.allows_unclean_election(&topic.name).then(|| election.among_all())?;
    match election.among_eligible().or_else(|| election.among_last_known()) {
        Some((choice, wait)) if is_due(wait) && election.meets_every_majority() => Some(choice),
        Some((choice, _)) => {
            // After a power loss, the absent replicas may have the only synced copies, and are about to return.
            let wait =
                if election.meets_every_majority() { GRACE } else { image.recovery_timeout() };
            unclean().filter(|_| is_due(wait)).and(Some(choice))
        }
        None => unclean().filter(|_| is_due(GRACE) || election.has_live_answers()).or_else(|| {
            let added = image.allows_unclean_election(&topic.name).then(|| election.among_added());
            added.flatten().filter(|(_, wait)| round.age >= *wait).map(|(choice, _)| choice)
        }),
    }
}

/// The replicas of one leaderless partition, with the log positions that they have reported for the election.
struct Election<'a> {
    image: &'a MetadataImage,
    id: TopicIdPartition,
    state: &'a PartitionImage,
    /// The replicas that can lead and have reported their log position, in order of preference.
    reported: Vec<Report<'a>>,
    /// The reports of replicas whose log is damaged, but that still know where it ended before the damage.
    lost: Vec<Report<'a>>,
    reports: &'a LogReports,
    isr_at_outage: &'a [NodeId],
    /// Set if some committed records may be synced only on a majority of these replicas.
    sync_quorum: Option<SyncQuorum>,
}

impl<'a> Election<'a> {
    fn is_tiered(&self) -> bool {
        self.image.rows::<crate::metadata::tier::Tier>().get(&self.id).is_some()
    }

    /// The leader to elect if an eligible leader replica has reported its log, and how long to wait for the absent
    /// replicas.
    fn among_eligible(&self) -> Option<(Choice<'a>, Duration)> {
        let eligible = self.select(|node, _| self.state.elr.contains(&node));
        let (complete, complete_log) = self.best(&eligible)?;
        let candidate = self.with_synced_records((complete, complete_log));
        if eligible.len() >= 2 {
            // At most one of the two disks is stale.
            return Some((self.choice(self.longest_from(candidate), true), GRACE));
        }
        let proven = self.most_committed(candidate, &self.reported);
        let best = self.longest_from(proven);
        let is_stale = proven.0 != candidate.0;
        let witnesses = self.select(|node, log| node != complete && self.is_witness(node, log));
        let wait = if !witnesses.is_empty() {
            GRACE
        } else if is_stale && self.state.elr.len() > 1 {
            // The only copy known to be complete is elsewhere.
            return None;
        } else if complete_log.provenance.stopped_cleanly && !is_stale {
            GRACE
        } else {
            self.image.recovery_timeout()
        };
        Some((self.choice(best, !is_stale || best.1.extends(candidate.1, self.is_tiered())), wait))
    }

    /// The leader to elect if the ELR (eligible leader replicas) is empty, and how long to wait for the replicas that
    /// have not reported. Each candidate may have lost its unsynced records, or its disk.
    fn among_last_known(&self) -> Option<(Choice<'a>, Duration)> {
        let candidates = self.select(|node, log| {
            let was_complete = |node| self.state.last_known_elr.contains(node);
            let is_from_outage = log.provenance.broker_epoch == self.reports.inherited_epoch(node);
            // Older metadata can name a replica that was deleted while the partition went on elsewhere. One that is being
            // added may then be a part of those later records, or empty on a broker that led them.
            let is_added = self.state.adding.contains(&node);
            let covers = |lost| !is_added && log.covers(lost);
            was_complete(&node)
                || (log.provenance.is_latest && !(is_added && log.end_offset == 0))
                || (self.is_witness(node, log) && is_from_outage)
                || self.lost.iter().any(|(node, lost)| was_complete(node) && covers(lost))
        });
        let candidate = self.best(&candidates).filter(|_| self.state.elr.is_empty())?;
        let candidate = self.with_synced_records(candidate);
        let best = self.longest_from(self.most_committed(candidate, &self.reported));
        Some((self.choice(best, false), self.image.recovery_timeout()))
    }

    /// The leader to elect under `unclean.leader.election.enable`.
    fn among_all(&self) -> Option<Choice<'a>> {
        let settled = self.select(|node, _| !self.state.adding.contains(&node));
        // The operator has accepted the loss of whatever the absent replicas hold.
        Some(Choice { is_partial: false, ..self.choice(self.best(&settled)?, false) })
    }

    /// The unclean choice if only replicas that a reassignment is adding are up, and how long to wait for the original
    /// replicas. An added replica may lack nearly all records, so an original broker that is only restarting gets time
    /// to return.
    fn among_added(&self) -> Option<(Choice<'a>, Duration)> {
        let original = || self.state.replicas.iter().filter(|it| !self.state.adding.contains(it));
        let is_up = |node: &NodeId| {
            self.image.broker(*node).is_some_and(|it| !it.fenced)
                && self.image.is_online(*node, self.id)
        };
        let best = self.best(&self.reported).filter(|_| !original().any(is_up))?;
        let leaving = self.image.decommissioning();
        let is_given_up =
            |node: &NodeId| self.image.broker(*node).is_none() || leaving.contains(node);
        let wait = if original().all(is_given_up) { GRACE } else { self.image.recovery_timeout() };
        Some((Choice { is_partial: false, ..self.choice(best, false) }, wait))
    }

    fn choice(&self, (leader, log): Report<'a>, is_clean: bool) -> Choice<'a> {
        let is_clean = is_clean && self.meets_every_majority();
        Choice { leader, log, is_clean, is_partial: !self.has_all_answers() }
    }

    /// Whether every majority of the sync quorum has a member whose log was reported, or no further replica can report.
    /// An eligible leader needs no other if it has synced every committed record, as it has after a clean shutdown.
    fn meets_every_majority(&self) -> bool {
        let Some(quorum) = &self.sync_quorum else { return true };
        // An empty log may stand in for one on a disk that was lost.
        let intact = self.select(|node, log| {
            quorum.members.contains(&node) && (log.end_offset > 0 || log.provenance.was_complete)
        });
        let is_awaited = |node: &NodeId| {
            self.image.broker(*node).is_some()
                && self.reported.iter().chain(&self.lost).all(|(reporter, _)| reporter != node)
        };
        let has_synced_all = |(node, log): &Report<'_>| {
            self.state.elr.contains(node)
                && (log.provenance.stopped_cleanly || quorum.synced.contains(node))
        };
        intact.len() >= quorum.logs_needed()
            || self.reported.iter().any(has_synced_all)
            || !self.state.replicas.iter().any(is_awaited)
    }

    /// Returns the leader candidate `first`, unless the log of a member of the sync quorum continues it. A power loss
    /// may then have taken committed records from `first`, and that member takes its place.
    fn with_synced_records(&self, first: Report<'a>) -> Report<'a> {
        let Some(quorum) = &self.sync_quorum else { return first };
        let longer = self.select(|node, log| {
            quorum.members.contains(&node)
                && log.end_offset > first.1.end_offset
                // A log without records has no epoch to compare, and all before its start is committed.
                && (log.covers(first.1) || first.1.start_offset == first.1.end_offset)
                && !self.is_overruled(log, first.1)
        });
        let Some(best) = self.best(&longer) else { return first };
        mark!("a majority has synced more");
        best
    }

    fn select(&self, is_wanted: impl Fn(NodeId, &LogPosition) -> bool) -> Vec<Report<'a>> {
        self.reported.iter().copied().filter(|(node, log)| is_wanted(*node, log)).collect()
    }

    fn is_witness(&self, node: NodeId, log: &LogPosition) -> bool {
        self.isr_at_outage.contains(&node) && log.provenance.was_complete
    }

    /// The replicas that have not reported their log position, and that their broker has not reported as offline.
    fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.state.replicas.iter().copied().filter(|node| {
            self.image.is_online(*node, self.id)
                && self.reported.iter().all(|(reporter, _)| reporter != node)
        })
    }

    fn has_all_answers(&self) -> bool {
        self.silent().next().is_none()
    }

    fn has_live_answers(&self) -> bool {
        !self.silent().any(|node| self.image.is_active(node))
    }

    fn best(&self, among: &[Report<'a>]) -> Option<Report<'a>> {
        let highest = among.iter().rev().max_by_key(|(_, log)| self.rank(log))?;
        Some(self.most_committed(*highest, among))
    }

    /// The sort key of a log in an election; the highest wins. After a migration, a replica may have deleted records that
    /// its leader kept. So among otherwise equal logs that were in the ISR or ELR when the partition last had a leader,
    /// the lowest log start offset wins. All such logs have applied every acknowledged record deletion.
    fn rank(&self, log: &LogPosition) -> (LeaderEpoch, Offset, bool, Offset) {
        let (epoch, end, start) = log.rank();
        let is_current = log.provenance.is_latest && log.provenance.was_complete;
        let keeps_records = is_current && self.image.may_be_migrated();
        (epoch, end, keeps_records, if keeps_records { -start } else { start })
    }

    /// Returns the leader candidate `first`, unless a replica in `among` has committed records that `first` lacks; that
    /// replica then takes its place.
    fn most_committed(&self, first: Report<'a>, among: &[Report<'a>]) -> Report<'a> {
        among.iter().fold(first, |best, other| {
            if self.is_overruled(other.1, best.1) || !other.1.disproves(best.1) {
                return best;
            }
            mark!("a restarted replica lacks committed records");
            *other
        })
    }

    /// Whether an election that was unclean, or did not compare every replica, lies between the last records of `log`
    /// and of `best`. The partition has then continued without the records that only `log` has.
    fn is_overruled(&self, log: &LogPosition, best: &LogPosition) -> bool {
        let (old, new) = (log.last_epoch(), best.last_epoch());
        let unclean = self.image.unclean.get(&self.id);
        !log.epochs.is_empty()
            && (spans_epoch_gap(old, new) || unclean.is_some_and(|at| old < *at && *at <= new))
    }

    /// The longest reported replica log that continues `first`, or else `first` itself. A replica that is not an
    /// eligible leader replica (ELR) may have a higher last epoch and still lack committed records (figure 8 of the
    /// Raft paper), so it is never elected for its epoch and length alone.
    fn longest_from(&self, first: Report<'a>) -> Report<'a> {
        let longer = self.select(|_, log| {
            log.extends(first.1, self.is_tiered()) && !self.is_overruled(log, first.1)
        });
        self.best(&longer).unwrap_or(first)
    }
}
