//! Runs this broker's share of cluster links (`docs/decisions/0032-cluster-links.md`).
//!
//! ```text
//! reconciler --view--> supervisor --> copy   for each link: fetches the mirror partitions that this broker leads
//!                                 --> stop   completes the cut-over of those partitions
//!                                 --> sync   for each link, on the link coordinator: topics, configs, ACLs, group offsets
//! ```
//! Invariant: without a link or a mirror topic, the reconciler publishes no view and no task wakes.

pub mod bridge_8;
mod conditions;
mod copy;
mod fences;
pub mod inspect;
pub(super) mod metrics;
pub mod questions;
#[cfg(feature = "simulation")]
pub mod simulated;
pub mod status;
mod stop;
pub mod sync;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use self::status::Progress;
use self::sync::SyncState;
use super::Broker;
use super::partition::MirrorRole;
use crate::controller::envelope::Request;
use crate::controller::link::{MirrorUpdate, UpdateMirrors, unknown_link};
use crate::controller::{ControllerCall, DEFAULT_REPLICATION_FACTOR, Refusal};
use crate::link::plan::Plan;
use crate::link::source::{Layout, MakeConnector, Source};
use crate::metadata::MetadataImage;
use crate::metadata::link::{Link, Mirror, Mirrors};
use crate::protocol::ErrorCode;
use crate::types::tasks::{JoinHandle, boxed, spawn_on};
use crate::types::{TimestampMs, TopicId, TopicIdPartition, TopicPartition, time};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

/// A metadata image that has been applied to the local partitions, with its link and mirror tables.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) image: Arc<MetadataImage>,
    pub(super) mirrors: Mirrors,
}

impl View {
    fn name(&self, id: TopicIdPartition) -> Option<TopicPartition> {
        let topic = self.image.topic_by_id(id.topic_id)?.name.clone();
        Some(TopicPartition { topic, partition: id.partition })
    }

    fn partitions_of<'a>(
        &'a self,
        link: &'a str,
    ) -> impl Iterator<Item = (TopicIdPartition, &'a Arc<Mirror>)> {
        let topics: Vec<TopicId> = self.mirrors.topics_of(link).map(|(id, _)| id).collect();
        topics.into_iter().flat_map(|id| self.mirrors.partitions_of(id)).map(|(id, row)| (*id, row))
    }
}

pub(super) fn role_of(mirrors: &Mirrors, id: TopicIdPartition) -> Option<MirrorRole> {
    let row = mirrors.partitions.get(&id)?.clone();
    Some(MirrorRole {
        topic: mirrors.topics.get(&id.topic_id)?.clone(),
        row,
        truncation: mirrors.truncations.get(&id).cloned(),
    })
}

#[derive(Debug)]
pub(super) struct Links {
    make_connector: MakeConnector,
    view: watch::Sender<View>,
    running: Mutex<BTreeMap<String, Arc<Running>>>,
}

/// The state shared by the tasks of one link. It is replaced when the source's address, credentials or cluster id change.
#[derive(Debug)]
struct Running {
    name: String,
    /// The cluster link's definition when its tasks were started. Only the source's address, credentials and cluster id
    /// are sure to be current.
    link: Arc<Link>,
    source: Result<Arc<Source>, Refusal>,
    progress: Mutex<BTreeMap<TopicIdPartition, Weak<Mutex<Progress>>>>,
    copied_bytes: AtomicU64,
    /// One lock per source partition, held while a rollback of a cut-over writes records back to that partition.
    writers: Mutex<BTreeMap<TopicPartition, Arc<tokio::sync::Mutex<()>>>>,
    started_ms: TimestampMs,
    sync: SyncState,
}

impl Links {
    pub(super) fn new(make_connector: MakeConnector) -> Self {
        Self { make_connector, view: watch::Sender::default(), running: Mutex::default() }
    }

    /// Ends all cluster link tasks. Call it once the broker has stopped applying metadata images.
    pub(super) fn stop(&self) {
        self.publish(&Arc::default(), &Mirrors::default());
    }

    /// Passes `image` and its mirror tables to the cluster link tasks. Called for every metadata image that the broker
    /// applies to its partitions.
    pub(super) fn publish(&self, image: &Arc<MetadataImage>, mirrors: &Mirrors) {
        if mirrors.is_empty() {
            self.view.send_if_modified(|view| !std::mem::take(view).mirrors.is_empty());
        } else {
            self.view.send_replace(View { image: image.clone(), mirrors: mirrors.clone() });
        }
    }

    fn view(&self) -> View {
        self.view.borrow().clone()
    }

    fn running(&self, view: &View, name: &str) -> Result<Arc<Running>, Refusal> {
        let link = view.mirrors.links.get(name).ok_or_else(|| unknown_link(name))?;
        let mut all = self.running.lock();
        let is_same = |it: &&Arc<Running>| {
            (&it.link.access, &it.link.source_cluster_id) == (&link.access, &link.source_cluster_id)
        };
        if let Some(running) = all.get(name).filter(is_same) {
            return Ok(running.clone());
        }
        let cluster_id = Some(link.source_cluster_id.clone());
        let running = Arc::new(Running {
            name: name.to_owned(),
            link: link.clone(),
            source: Source::new(self.make_connector, &link.access, cluster_id).map(Arc::new),
            progress: Mutex::default(),
            copied_bytes: AtomicU64::new(0),
            writers: Mutex::default(),
            started_ms: time::wall_ms(),
            sync: SyncState::default(),
        });
        all.insert(name.to_owned(), running.clone());
        Ok(running)
    }
}

/// A spawned task that is aborted when this handle is dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct LinkTasks {
    running: Arc<Running>,
    _copy: Task,
    sync: Option<Task>,
}

/// Starts and stops the tasks of each cluster link as links are created and deleted.
pub(super) async fn supervise(broker: Weak<Broker>) {
    let Some(mut views) = broker.upgrade().map(|it| it.links.view.subscribe()) else { return };
    let (mut tasks, mut stopping) = (BTreeMap::<String, LinkTasks>::new(), None);
    views.mark_changed();
    while views.changed().await.is_ok() {
        let (Some(broker), view) = (broker.upgrade(), views.borrow_and_update().clone()) else {
            return;
        };
        let spawn = |task| Task(spawn_on(&broker.data, task));
        broker.links.running.lock().retain(|name, _| view.mirrors.links.contains_key(name));
        let is_coordinator = view.image.link_coordinator() == Some(broker.node_id());
        let mut before = std::mem::take(&mut tasks);
        for running in
            view.mirrors.links.keys().filter_map(|it| broker.links.running(&view, it).ok())
        {
            let known =
                before.remove(&running.name).filter(|it| Arc::ptr_eq(&it.running, &running));
            let mut own = known.unwrap_or_else(|| {
                let copy = spawn(boxed(copy::run(broker.clone(), running.clone())));
                LinkTasks { running: running.clone(), _copy: copy, sync: None }
            });
            let start = || spawn(boxed(sync::run(broker.clone(), running.clone())));
            own.sync = is_coordinator.then(|| own.sync.take().unwrap_or_else(start));
            tasks.insert(running.name.clone(), own);
        }
        let start = || spawn(boxed(stop::run(broker.clone())));
        stopping = (!view.mirrors.topics.is_empty()).then(|| stopping.take().unwrap_or_else(start));
    }
}

impl Broker {
    fn link_plan<'a>(
        &self,
        (name, link): (&'a str, &'a Link),
        source: &'a Layout,
        here: &'a MetadataImage,
    ) -> Plan<'a> {
        let configured = self.config.replication_factor.and_then(|it| it.try_into().ok());
        let default_factor =
            configured.unwrap_or(here.brokers.len().clamp(1, DEFAULT_REPLICATION_FACTOR));
        Plan { name, link, source, here, default_factor }
    }

    /// Submits `request` to the controller on behalf of `link`. Returns once every live broker has applied the result.
    async fn submit_for_link<R: Request>(
        &self,
        link: &str,
        request: R,
    ) -> Result<R::Reply, Refusal> {
        let (principal, request) = (format!("link-{link}"), request.to_request());
        R::read_reply(
            &self.admin(ControllerCall::new(principal, request), CONTROLLER_TIMEOUT).await?,
        )
    }

    /// Returns a view of the links that includes everything the controller had committed when this was called.
    async fn current_link_view(&self) -> Result<View, Refusal> {
        let is_current = self.catch_up_with_controller(CONTROLLER_TIMEOUT).await;
        is_current.then(|| self.links.view()).ok_or_else(|| {
            let message =
                format!("broker {} cannot confirm that its metadata is current", self.node_id());
            Refusal::new(ErrorCode::RequestTimedOut, message)
        })
    }

    /// Sends updates of mirror partitions to the controller. Returns each partition's resulting mirror state in the
    /// cluster metadata.
    async fn update_mirrors(
        &self,
        updates: Vec<MirrorUpdate>,
    ) -> Result<Vec<Option<Mirror>>, Refusal> {
        let request = UpdateMirrors(updates).to_request();
        let call = ControllerCall::new(format!("broker-{}", self.node_id()), request);
        let reply = self.control.submit(call, CONTROLLER_TIMEOUT).await;
        let reply = reply.map_err(|error| Refusal::new(ErrorCode::RequestTimedOut, error.0))?;
        UpdateMirrors::read_reply(&reply?)
    }
}

#[cfg(test)]
mod tests {
    use super::status::{BrokerReport, ReportLink};
    use super::sync::{CopyOffsets, EditOffsets, ListOffsetsIn};
    use crate::codec::testing::Golden;
    use crate::coordinator::group::linked::Linked;

    #[test]
    fn the_peer_calls_match_their_golden_bytes() {
        Golden::new("link-peers")
            .with::<ReportLink>("ReportLink")
            .with::<super::bridge_8::layouts::BrokerReport>("LinkReport")
            .with::<BrokerReport>("LinkReportV2")
            .with::<CopyOffsets>("CopyOffsets")
            .with::<Linked>("Linked")
            .check();
        Golden::new("link-added-peers")
            .with::<ListOffsetsIn>("ListOffsetsIn")
            .with::<EditOffsets>("EditOffsets")
            .check();
    }
}
