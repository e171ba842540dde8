//! The metadata sync of a link, run on the link coordinator: copies topics, configs, ACLs and group offsets from the
//! source, and samples the source's high watermarks.
//!
//! One task runs all sync passes of a link, so that an older pass never overtakes a newer one. A command requests a full
//! pass with a ticket (a unique id), and polls with that ticket until the pass has ended.

mod acls;
mod clients;
mod offsets;
mod roles;
mod topics;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

pub(super) use self::acls::planned_acls;
pub(super) use self::clients::planned_settings;
use self::offsets::OffsetSync;
pub(in crate::broker) use self::offsets::{CopyOffsets, EditOffsets, ListOffsetsIn};
use super::{Running, View};
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::controller::Refusal;
use crate::controller::envelope::Request;
use crate::link::plan::Plan;
pub use crate::link::plan::{Note, Subject};
use crate::link::source::{Bound, Layout, Source};
use crate::metadata::MetadataImage;
use crate::metadata::link::{Link, LinkOptions};
use crate::metadata::reasons::NoteReason;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::tasks::timeout;
use crate::types::{Offset, TimestampMs, TopicIdPartition, Uuid, time};

/// The interval between sync passes of a paused or cut-over link, which only monitors its source.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// How long one [`AwaitSync`] call waits for its sync pass to end.
const AWAIT_MAX: Duration = Duration::from_secs(3);
/// The most full sync passes that commands can have pending at a time.
const TICKETS_MAX: usize = 8;
/// The most problems, and the most remarks, kept for each kind of subject (link, group, topic), so that a
/// link's status stays small.
const NOTES_MAX: usize = 200;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SyncStatus {
    /// Why the source cannot be read at all.
    pub source_problem: Option<String>,
    /// The problems and remarks from the last sync pass, problems first.
    pub notes: Vec<Note>,
    /// The number of source groups with offsets in mirror topics.
    pub group_count: usize,
    /// The time at which the group offsets last committed in this cluster were read from the source.
    pub offsets_read_ms: Option<TimestampMs>,
    /// The mirror topic that newly read group offsets are waiting for, and the reason. `None` if no offsets are waiting.
    pub offsets_held_by: Option<(String, String)>,
    pub(super) source_ends: BTreeMap<TopicIdPartition, Offset>,
}

#[derive(Debug, Default)]
pub(super) struct SyncState {
    /// The requested full passes: a ticket, and the topics whose group offsets to sync (all if empty). The
    /// first pass may be running.
    wanted: Mutex<VecDeque<(Uuid, Vec<String>)>>,
    news: Notify,
    ended: watch::Sender<VecDeque<(Uuid, SyncStatus)>>,
    status: Mutex<Option<SyncStatus>>,
}

impl SyncState {
    pub(super) fn status(&self) -> Option<SyncStatus> {
        self.status.lock().clone()
    }
}

/// Asks the link coordinator for a full sync pass that begins after the first call with this `ticket`, and waits for it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AwaitSync {
    pub link: String,
    pub ticket: Uuid,
    pub topics: Vec<String>,
}

impl Message for AwaitSync {
    const SCHEMA: Schema = Schema { name: "AwaitSync", number: 40, version: 2, level: 9 };
}

impl PeerCall for AwaitSync {
    /// The sync status after the requested pass. `None` while the pass has not ended.
    type Reply = Option<SyncStatus>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        let running = broker.links.running(&broker.links.view(), &self.link)?;
        let (state, mut ended) = (&running.sync, running.sync.ended.subscribe());
        let find = |ended: &VecDeque<(Uuid, SyncStatus)>| {
            ended.iter().find(|(it, _)| *it == self.ticket).map(|(_, status)| status.clone())
        };
        {
            let mut wanted = state.wanted.lock();
            let is_known =
                wanted.iter().any(|(it, _)| *it == self.ticket) || find(&ended.borrow()).is_some();
            if !is_known && wanted.len() < TICKETS_MAX {
                wanted.push_back((self.ticket, self.topics.clone()));
                state.news.notify_one();
            }
        }
        let has_ended =
            timeout(AWAIT_MAX, async { ended.wait_for(|it| find(it).is_some()).await.is_ok() });
        Ok(if matches!(has_ended.await, Ok(true)) { find(&ended.borrow()) } else { None })
    }
}

impl Broker {
    pub async fn await_link_sync(&self, call: AwaitSync) -> Result<Option<SyncStatus>, Refusal> {
        let Some(coordinator) = self.image().link_coordinator() else { return Ok(None) };
        match self.ask_bridged(coordinator, call, 2 * AWAIT_MAX).await {
            Err(refusal) if refusal.code == ErrorCode::NetworkException => Ok(None),
            answer => answer,
        }
    }
}

/// The inputs of one sync pass of a link.
struct Pass<'a> {
    broker: &'a Broker,
    name: &'a str,
    link: &'a Link,
    source: &'a Source,
    layout: &'a Layout,
    /// The topics named by the command that requested this full pass (all if empty). `None` for a periodic pass.
    wanted: Option<&'a [String]>,
}

impl Pass<'_> {
    fn plan<'a>(&'a self, here: &'a MetadataImage) -> Plan<'a> {
        self.broker.link_plan((self.name, self.link), self.layout, here)
    }

    async fn submit<R: Request>(&self, request: R) -> Result<R::Reply, Refusal> {
        self.broker.submit_for_link(self.name, request).await
    }

    fn is_wanted(&self, topic: &str) -> bool {
        LinkOptions::selects(self.wanted.unwrap_or_default(), topic)
    }

    /// Returns true if `interval_ms` has passed since `last`, or a command requested this pass. If so, sets
    /// `last` to the current time.
    fn is_due(&self, last: &mut Option<Instant>, interval_ms: u32) -> bool {
        let (now, interval) = (time::now(), Duration::from_millis(interval_ms.into()));
        let is_due = self.wanted.is_some() || last.is_none_or(|at| now >= at + interval);
        if is_due {
            *last = Some(now);
        }
        is_due
    }

    /// The source's high watermark of each mirror partition.
    async fn sample_ends(
        &self,
        view: &View,
    ) -> BTreeMap<TopicIdPartition, Result<Offset, Refusal>> {
        let ids = view.partitions_of(self.name).filter_map(|(id, _)| Some((view.name(id)?, id)));
        let ids: BTreeMap<_, _> = ids.gather();
        let names: Vec<_> = ids.keys().cloned().collect();
        let ends = self.source.offsets(self.layout, &names, Bound::HighWatermark).await;
        ends.into_iter().filter_map(|(name, end)| Some((*ids.get(&name)?, end))).gather()
    }
}

#[derive(Default)]
struct Syncer {
    configs_at: Option<Instant>,
    acls_at: Option<Instant>,
    /// The notes on each topic's configs, from the last time that they were read.
    config_notes: BTreeMap<String, Vec<Note>>,
    acl_notes: Vec<Note>,
    client_notes: Vec<Note>,
    offsets: OffsetSync,
    status: SyncStatus,
}

pub(super) async fn run(broker: Arc<Broker>, running: Arc<Running>) {
    let (mut syncer, state, name) = (Syncer::default(), &running.sync, running.name.as_str());
    *state.status.lock() = None;
    loop {
        let Some(link) = broker.links.view().mirrors.links.get(name).cloned() else {
            // The supervisor ends this task, unless the link is created again at once.
            let _ = timeout(WATCH_INTERVAL, state.news.notified()).await;
            continue;
        };
        let wanted = state.wanted.lock().front().cloned();
        let passed = async {
            let source = running.source.as_ref().map_err(Clone::clone)?;
            let (layout, wanted) =
                (&source.layout(None).await?, wanted.as_ref().map(|it| &it.1[..]));
            syncer.pass(&Pass { broker: &broker, name, link: &link, source, layout, wanted }).await;
            Ok(())
        };
        let problem = Box::pin(passed).await.err().map(|refusal: Refusal| refusal.message);
        match (&syncer.status.source_problem, &problem) {
            (None, Some(problem)) => warn!(link = name, problem, "cannot reach the link's source"),
            (Some(_), None) => info!(link = name, "the link's source answers again"),
            _ => {}
        }
        syncer.status.source_problem = problem;
        *state.status.lock() = Some(syncer.status.clone());
        if let Some((ticket, _)) = wanted {
            let mut wanted = state.wanted.lock();
            wanted.pop_front();
            state.ended.send_modify(|ended| {
                ended.truncate(TICKETS_MAX - 1);
                ended.push_front((
                    ticket,
                    SyncStatus { source_ends: BTreeMap::new(), ..syncer.status.clone() },
                ));
            });
            continue;
        }
        let options = &link.options;
        let shortest =
            options.offset_interval_ms.min(options.config_interval_ms).min(options.acl_interval_ms);
        let is_watching = link.is_paused || link.is_cut_over;
        let pause =
            if is_watching { WATCH_INTERVAL } else { Duration::from_millis(shortest.into()) };
        let _ = timeout(pause, state.news.notified()).await;
    }
}

impl Syncer {
    async fn pass(&mut self, pass: &Pass<'_>) {
        let (link, mut notes) = (pass.link, Vec::new());
        let is_copying = !link.is_paused && !link.is_cut_over;
        if is_copying {
            let with_configs = pass.is_due(&mut self.configs_at, link.options.config_interval_ms);
            notes = Box::pin(topics::sync(pass, with_configs, &mut self.config_notes)).await;
            notes.extend(self.config_notes.values().flatten().cloned());
            if pass.is_due(&mut self.acls_at, link.options.acl_interval_ms) {
                self.acl_notes = Box::pin(roles::sync(pass)).await;
                self.acl_notes.extend(Box::pin(acls::sync(pass)).await);
                self.acl_notes.extend(roles::missing(pass));
                self.client_notes = Box::pin(clients::sync(pass)).await;
            }
            notes.extend(self.acl_notes.iter().chain(&self.client_notes).cloned());
        } else {
            let image = pass.broker.image();
            let new =
                pass.plan(&image).topics(&mut notes).into_iter().filter(|it| it.present.is_none());
            notes.extend(new.map(|it| {
                let reason = NoteReason::NotMirrored { cause: "the link is paused".to_owned() };
                Note { subject: Subject::Topic(it.name.to_owned()), reason, is_problem: true }
            }));
        }
        let ends = if is_copying && link.options.syncs_offsets {
            Box::pin(self.offsets.sync(pass, &mut self.status)).await
        } else {
            (self.offsets, self.status.offsets_held_by) = (OffsetSync::default(), None);
            pass.sample_ends(&pass.broker.links.view()).await
        };
        self.status.source_ends =
            ends.into_iter().filter_map(|(id, end)| Some((id, end.ok()?))).gather();
        notes.extend(self.offsets.notes.iter().cloned());
        // Only the first notes are kept, so those that a command asks about go first.
        notes.sort_by_key(|it| {
            (rank(it), matches!(&it.subject, Subject::Topic(name) if !pass.is_wanted(name)))
        });
        self.status.notes = bounded(notes);
    }
}

/// Keeps the first [`NOTES_MAX`] problems and remarks for each kind of subject, and adds a note with the number omitted.
pub(super) fn bounded(notes: Vec<Note>) -> Vec<Note> {
    let (problems, remarks): (Vec<_>, Vec<_>) = notes.into_iter().partition(|it| it.is_problem);
    let mut kept = Vec::new();
    for (mut notes, is_problem) in [(problems, true), (remarks, false)] {
        let mut counts = [0; 3];
        let is_beyond = |it: &mut Note| {
            counts[rank(it)] += 1;
            counts[rank(it)] > NOTES_MAX
        };
        let more = notes.extract_if(.., is_beyond).count();
        kept.append(&mut notes);
        kept.extend((more > 0).then(|| Note {
            subject: Subject::Link,
            reason: NoteReason::Other(format!("and {more} more")),
            is_problem,
        }));
    }
    kept
}

fn rank(note: &Note) -> usize {
    match note.subject {
        Subject::Link => 0,
        Subject::Group(_) => 1,
        Subject::Topic(_) => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problems_of_many_groups_do_not_hide_that_of_a_topic() {
        let of_topic = Subject::Topic("t".to_owned()).problem("refused");
        let of_groups =
            (0..NOTES_MAX + 5).map(|it| Subject::Group(it.to_string()).problem("refused"));
        let kept = bounded(of_groups.chain([of_topic.clone()]).collect());
        assert_eq!(kept[NOTES_MAX..], [of_topic, Subject::Link.problem("and 5 more")]);
    }
}
