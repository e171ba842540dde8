//! Share sessions: the partitions that a member fetches from this broker.
//!
//! A session ends when the member closes it or its connection ends. The member's locks are then released.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::broker::Broker;
use crate::controller::Refusal;
use crate::coordinator::group::share::window::Tally;
use crate::metadata::config::ShareValues;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{SHARE_SESSION_CLOSE, SHARE_SESSION_OPEN};
use crate::types::TopicIdPartition;
use crate::types::quota::{Asker, Claim};

/// The most partitions in one share session that are not in this broker's metadata yet.
const UNKNOWN_MAX: usize = 1024;
/// The bytes charged for each partition of a share session, including the fetch that waits for it.
const PARTITION_SIZE: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ShareMember {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

#[derive(Debug, Default)]
pub(super) struct Sessions {
    open: HashMap<ShareMember, Session>,
    last_number: u64,
}

#[derive(Debug)]
struct Session {
    /// Distinguishes this session from a later session of the same member.
    number: u64,
    /// The share session epoch expected in the next request.
    epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
    /// The number of fetches in this session, used to rotate the order of its partitions.
    turn: usize,
    /// The memory that this session counts against `max.broker.member.bytes`.
    claim: Option<Claim>,
}

impl Sessions {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    fn is_open(&self, member: &ShareMember, number: u64) -> bool {
        self.open.get(member).is_some_and(|session| session.number == number)
    }

    fn advance(&mut self, member: &ShareMember, epoch: i32) -> Result<&mut Session, Refusal> {
        let Some(session) = self.open.get_mut(member) else {
            let message = format!("member {} has no share session on this broker", member.id);
            return Err(Refusal::new(ErrorCode::ShareSessionNotFound, message));
        };
        if epoch != SHARE_SESSION_CLOSE && epoch != session.epoch {
            let message = format!("share session epoch is {epoch}, expected {}", session.epoch);
            return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }
}

/// The sessions that one connection has opened. Dropping it ends them.
#[derive(Debug, Default)]
pub struct ShareConnection(Mutex<Vec<(Weak<Broker>, ShareMember, u64)>>);

impl Drop for ShareConnection {
    fn drop(&mut self) {
        for (broker, member, number) in self.0.get_mut().drain(..) {
            if let Some(broker) = broker.upgrade() {
                broker.close_share_session(&member, Some(number));
            }
        }
    }
}

impl Broker {
    /// Opens or continues the share session of a ShareFetch. Returns the session's partitions, rotated so that a
    /// different one is first each time.
    pub fn update_share_session(
        self: &Arc<Self>,
        (member, epoch): (&ShareMember, i32),
        (added, forgotten): (&[TopicIdPartition], &[TopicIdPartition]),
        connection: &ShareConnection,
    ) -> Result<Vec<TopicIdPartition>, Refusal> {
        let (image, shares) = (self.image(), &self.metrics.workload.shares);
        let mut sessions = shares.sessions.lock();
        if epoch == SHARE_SESSION_OPEN {
            let max = self.group_settings(&member.group).share.sessions_max;
            if sessions.len() as i64 >= max && !sessions.open.contains_key(member) {
                let message =
                    format!("this broker has reached {}={max}", ShareValues::SESSIONS_MAX);
                return Err(Refusal::new(ErrorCode::ShareSessionLimitReached, message));
            }
            sessions.last_number += 1;
            let number = sessions.last_number;
            let claim = self.quotas.as_ref().map(|quotas| Claim::new(&quotas.members));
            let session = Session { number, epoch, partitions: BTreeSet::new(), turn: 0, claim };
            sessions.open.insert(member.clone(), session);
            let mut opened = connection.0.lock();
            opened.retain(|(_, member, number)| sessions.is_open(member, *number));
            opened.push((Arc::downgrade(self), member.clone(), number));
        }
        let session = sessions.advance(member, epoch)?;
        let new: Vec<_> = added.iter().filter(|id| session.partitions.insert(**id)).collect();
        for id in forgotten {
            session.partitions.remove(id);
        }
        let unknown = session.partitions.iter().filter(|id| image.partition(**id).is_none());
        if !new.is_empty() && unknown.count() > UNKNOWN_MAX {
            session.partitions.retain(|id| image.partition(*id).is_some());
            let message =
                format!("the share session names more than {UNKNOWN_MAX} unknown partitions");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let size = (member.group.len() + PARTITION_SIZE * session.partitions.len()) as u64;
        if let Some(Err(limit)) = session.claim.as_mut().map(|it| it.resize(size, Asker::Admitted))
        {
            sessions.open.remove(member);
            return Err(Refusal::new(ErrorCode::ShareSessionLimitReached, limit.to_string()));
        }
        let mut partitions = Vec::from_iter(session.partitions.iter().copied());
        let first = session.turn % partitions.len().max(1);
        session.turn += 1;
        drop(sessions);
        partitions.rotate_left(first);
        // The group may have been reset since these were last used.
        new.into_iter()
            .filter_map(|id| shares.find(&member.group, *id))
            .for_each(|it| it.check_soon());
        Ok(partitions)
    }

    /// Continues the session of a ShareAcknowledge.
    pub fn continue_share_session(&self, member: &ShareMember, epoch: i32) -> Result<(), Refusal> {
        if epoch == SHARE_SESSION_OPEN {
            let message = "ShareAcknowledge cannot open a share session";
            return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        self.metrics.workload.shares.sessions.lock().advance(member, epoch).map(drop)
    }

    /// Closes the member's share session and releases its records. If `number` is given, does so only if that
    /// session is still the open one.
    pub fn close_share_session(&self, member: &ShareMember, number: Option<u64>) {
        let shares = &self.metrics.workload.shares;
        let mut sessions = shares.sessions.lock();
        if number.is_some_and(|number| !sessions.is_open(member, number)) {
            return;
        }
        sessions.open.remove(member);
        drop(sessions);
        let limits = self.share_config(&member.group).limits;
        for shared in shares.of_group(&member.group) {
            shared.change(&limits, |window| {
                let tally = window.release_all(&member.id, &limits);
                shares.metrics.count(&tally);
                (tally != Tally::default(), ())
            });
        }
    }
}
