//! How fast replicas that catch up are fed, where an operator limits that (replication.md 2.10).
//!
//! The leader keeps both limits, its own and the follower's, because it is the one that pushes. What a follower may get is
//! shared evenly among the brokers that feed it. Replicas in sync are not held back; one that gets in sync while it waits
//! for its turn waits on, for a tenth of a second at most.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::broker::partition::Partition;
use crate::broker::publication::Publication;
use crate::metadata::MetadataImage;
use crate::types::gather::Gather;
use crate::types::{NodeId, time};

/// How long it is held for true how many brokers feed a follower.
const FEEDERS_AGE_MAX: Duration = Duration::from_secs(1);
/// Turns of a throttled replica are this part of a second's share, and no smaller than this.
const TURNS_PER_SECOND: u64 = 10;
const TURN_MIN: u64 = 16 << 10;
/// The longest wait: meanwhile the replica may have got in sync, or its limit have changed.
const ASK_AGAIN: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(in crate::broker) struct Throttle {
    me: NodeId,
    publication: Arc<Publication>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    sent: Bucket,
    by_follower: HashMap<NodeId, (Bucket, Feeders)>,
}

/// How many brokers feed a follower, and when that was found.
type Feeders = Option<(u64, Instant)>;

/// What a replica may be sent now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum Turn {
    Unlimited,
    /// So many bytes, under the limits that apply; to be told what was sent.
    UpTo {
        size: usize,
        of_leader: bool,
        of_follower: bool,
    },
    /// To be asked again after so long.
    NotBefore(Duration),
}

impl Throttle {
    pub(in crate::broker) fn new(me: NodeId, publication: Arc<Publication>) -> Self {
        Self { me, publication, state: Mutex::default() }
    }

    pub(in crate::broker) fn turn(&self, follower: NodeId, partition: &Partition) -> Turn {
        let (config, number) = (partition.log().config(), partition.id().partition);
        let at_leader = config.throttled_at_leader.contains(number, self.me);
        let at_follower = config.throttled_at_follower.contains(number, follower);
        if !(at_leader || at_follower) || partition.is_in_sync(follower) {
            return Turn::Unlimited;
        }
        let image = self.publication.image();
        let own = self.publication.rates(self.me).leader.filter(|_| at_leader);
        let theirs = self.publication.rates(follower).follower.filter(|_| at_follower);
        if own.is_none() && theirs.is_none() {
            return Turn::Unlimited;
        }
        let now = time::now();
        let state = &mut *self.state.lock();
        let (_, feeders) = state.by_follower.entry(follower).or_default();
        let share = theirs.map(|rate| rate / feeders_of(follower, feeders, &image, now));
        state.turn(follower, own, share, now)
    }

    /// A turn was used. Under a limit that does not apply nothing is paid off, so nothing may be owed.
    pub(in crate::broker) fn on_sent(&self, follower: NodeId, turn: Turn, size: usize) {
        let Turn::UpTo { of_leader, of_follower, .. } = turn else { return };
        let state = &mut *self.state.lock();
        if of_leader {
            state.sent.take(size);
        }
        if of_follower {
            state.by_follower.entry(follower).or_default().0.take(size);
        }
    }
}

impl State {
    /// Under the rates that apply: the leader's, and this leader's share of the follower's.
    fn turn(
        &mut self,
        follower: NodeId,
        own: Option<u64>,
        share: Option<u64>,
        now: Instant,
    ) -> Turn {
        let (received, _) = self.by_follower.entry(follower).or_default();
        let limits = [own.map(|rate| (rate, &mut self.sent)), share.map(|rate| (rate, received))];
        let mut turn = u64::MAX;
        let mut wait = Duration::ZERO;
        for (rate, bucket) in limits.into_iter().flatten() {
            wait = wait.max(bucket.wait(rate, now));
            turn = turn.min((rate / TURNS_PER_SECOND).max(TURN_MIN));
        }
        match wait.is_zero() {
            true => Turn::UpTo {
                size: usize::try_from(turn).unwrap_or(usize::MAX),
                of_leader: own.is_some(),
                of_follower: share.is_some(),
            },
            false => Turn::NotBefore(wait),
        }
    }
}

/// Brokers that lead partitions which the follower catches up with.
fn feeders_of(follower: NodeId, known: &mut Feeders, image: &MetadataImage, now: Instant) -> u64 {
    match *known {
        Some((count, at)) if now.saturating_duration_since(at) < FEEDERS_AGE_MAX => count,
        _ => {
            let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
            let behind = partitions.filter(|partition| {
                partition.replicas.contains(&follower) && !partition.isr.contains(&follower)
            });
            let leaders: BTreeSet<NodeId> = behind.map(|partition| partition.leader).gather();
            let count = leaders.len().max(1) as u64;
            *known = Some((count, now));
            count
        }
    }
}

/// Bytes that may be sent, at most those of one second; negative after more were.
#[derive(Debug, Default)]
struct Bucket {
    left: i64,
    filled_at: Option<Instant>,
}

impl Bucket {
    /// Until something may be sent at `rate` bytes a second.
    fn wait(&mut self, rate: u64, now: Instant) -> Duration {
        let rate = i64::try_from(rate).unwrap_or(i64::MAX);
        let since = self.filled_at.replace(now).map_or(Duration::from_secs(1), |at| {
            now.saturating_duration_since(at).min(Duration::from_secs(1))
        });
        let micros = i64::try_from(since.as_micros()).unwrap_or(0);
        // Of large rates, without overflow.
        let filled = (rate / 1_000_000)
            .saturating_mul(micros)
            .saturating_add((rate % 1_000_000).saturating_mul(micros) / 1_000_000);
        self.left = self.left.saturating_add(filled).min(rate);
        if self.left > 0 {
            return Duration::ZERO;
        }
        // Rate 0 stops it until that changes.
        let missing = u64::try_from(1 - self.left).unwrap_or(1).saturating_mul(1_000_000);
        let micros = missing.checked_div(u64::try_from(rate).unwrap_or(0)).unwrap_or(u64::MAX);
        Duration::from_micros(micros).clamp(Duration::from_millis(1), ASK_AGAIN)
    }

    fn take(&mut self, size: usize) {
        self.left = self.left.saturating_sub(i64::try_from(size).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_gives_its_rate_and_no_more_than_a_second_at_once() {
        let (mut bucket, start) = (Bucket::default(), time::now());
        let mut sent = 0;
        for tick in 0..1000_u32 {
            let now = start + tick * Duration::from_millis(10);
            while bucket.wait(100_000, now).is_zero() {
                bucket.take(30_000);
                sent += 30_000;
            }
        }
        // The first second's share is there at the start.
        assert!((1_050_000..=1_130_000).contains(&sent), "{sent}");
        let wait = bucket.wait(100_000, start + Duration::from_secs(10));
        assert!(wait > Duration::ZERO && wait < Duration::from_millis(300), "{wait:?}");
        let wait = Bucket::default().wait(0, start);
        assert!(!wait.is_zero(), "nothing at all");
        assert!(wait <= ASK_AGAIN, "by then the replica may be in sync, and writes wait for it");
        assert!(Bucket::default().wait(i64::MAX as u64, start).is_zero());
    }

    #[test]
    fn what_is_sent_under_one_limit_does_not_count_under_the_other() {
        let (follower, rate, now) = (NodeId(2), Some(1 << 20), time::now());
        for (first, second) in [((None, rate), (rate, None)), ((rate, None), (None, rate))] {
            let throttle = Throttle::new(NodeId(1), Arc::new(Publication::new()));
            let turn = throttle.state.lock().turn(follower, first.0, first.1, now);
            throttle.on_sent(follower, turn, 1 << 30);
            let turn = throttle.state.lock().turn(follower, second.0, second.1, now);
            assert!(matches!(turn, Turn::UpTo { .. }), "{turn:?}");
        }
    }
}
