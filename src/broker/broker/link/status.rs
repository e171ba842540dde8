//! The state of a link, gathered from the leaders of its mirrors and from the link coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::View;
use super::sync::SyncStatus;
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::broker::membership::lifecycle::Phase;
use crate::controller::Refusal;
use crate::controller::link::unknown_link;
use crate::metadata::link::{
    CutOver, LinkOptions, LinkedAcl, LinkedRole, LinkedSetting, MirrorState, Setting, whole_options,
};
use crate::metadata::security::AclBinding;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::{NodeId, Offset, TimestampMs, TopicId, TopicIdPartition, TopicPartition};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The progress of copying one mirror partition from its source.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Progress {
    pub source_start: Option<Offset>,
    pub source_end: Option<Offset>,
    /// The time since which the mirror has lagged behind its source. `None` if the last fetch reached the source's end.
    pub behind_since_ms: Option<TimestampMs>,
    pub converted: u64,
    pub problem: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LeaderReport {
    pub start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub progress: Progress,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct BrokerReport {
    pub(super) led: BTreeMap<TopicIdPartition, LeaderReport>,
    /// The status of copying topics, configs, ACLs and group offsets from the source. `None` unless the reporting
    /// broker is the link coordinator, which does that copying.
    pub(super) sync: Option<SyncStatus>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::broker) struct ReportLink(String);

impl Message for ReportLink {
    const SCHEMA: Schema = Schema { name: "ReportLink", number: 10, version: 2, level: 9 };
}

impl PeerCall for ReportLink {
    type Reply = BrokerReport;

    async fn serve(self, broker: &Broker) -> Result<BrokerReport, Refusal> {
        broker.report_link(&broker.links.view(), &self.0)
    }
}

/// The status of a cluster link and its mirrors, as shown to clients. Holds no credentials.
#[derive(Debug, Serialize, Deserialize)]
pub struct LinkStatus {
    pub name: String,
    pub servers: String,
    pub security_protocol: String,
    pub source_cluster_id: String,
    #[serde(with = "whole_options")]
    pub options: LinkOptions,
    pub is_paused: bool,
    pub is_cut_over: bool,
    pub pending: Vec<String>,
    /// The status of copying topics, configs, ACLs and group offsets from the source. `None` if the link coordinator
    /// (the broker that copies them) does not answer, or has not reached the source yet.
    pub sync: Option<SyncStatus>,
    /// The link's mirror partitions, sorted by topic name and partition.
    pub mirrors: Vec<MirrorStatus>,
    /// The number of mirror topics omitted because the caller may not describe them.
    pub hidden_topics: usize,
    /// The ACLs that the link copied from the source, and that have been removed in this cluster since the cut-over.
    pub revoked_acls: Vec<AclBinding>,
    /// The topics that this link has closed to writes in the source cluster, with a deny ACL.
    pub fenced: Vec<String>,
    /// The former mirror topics that were cut over (made writable) and then deleted in this cluster. They may have been
    /// created again.
    pub deleted: Vec<String>,
    /// The copied users, quotas and group configs that were changed or removed in this cluster since the cut-over.
    pub changed_settings: Vec<(Setting, LinkedSetting)>,
    /// The same for roles.
    pub changed_roles: Vec<(String, LinkedRole)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub state: MirrorState,
    /// The offsets and copy progress that the mirror's leader reports. `None` if no leader answers.
    pub leader: Option<LeaderReport>,
    pub source_end: Option<Offset>,
    pub failure: Option<String>,
    pub skipped: i64,
    pub converted: u64,
    pub cut_over: Option<CutOver>,
    /// The last recorded time at which the mirror was up to date with its source. After the cut-over,
    /// the time of the cut-over.
    pub current_ms: TimestampMs,
}

impl Broker {
    pub(super) fn report_link(&self, view: &View, name: &str) -> Result<BrokerReport, Refusal> {
        let running = self.links.running(view, name)?;
        let led = view.partitions_of(name).filter_map(|(id, _)| {
            let epoch =
                view.image.partition(id).filter(|it| it.leader == self.node_id())?.leader_epoch;
            let partition = self.partition(id).filter(|it| !it.is_blocked())?;
            let high_watermark = partition.committed_under(&(epoch..=epoch)).ok()??;
            let progress = running.progress.lock().get(&id).and_then(std::sync::Weak::upgrade);
            let report = LeaderReport {
                start: partition.log().first_offset(),
                last_stable: partition.log().last_stable_offset(high_watermark),
                high_watermark,
                progress: progress.map(|it| it.lock().clone()).unwrap_or_default(),
            };
            Some((id, report))
        });
        let is_coordinator = view.image.link_coordinator() == Some(self.node_id());
        Ok(BrokerReport {
            led: led.gather(),
            sync: running.sync.status().filter(|_| is_coordinator),
        })
    }

    /// Runs a call on a broker, which may be this one.
    pub(super) async fn ask_broker<C: PeerCall + Sync>(
        &self,
        node_id: NodeId,
        call: C,
        within: Duration,
    ) -> Result<C::Reply, Refusal> {
        if node_id == self.node_id() {
            return call.serve(self).await;
        }
        let answer = self.ask_peer(node_id, &call, within).await;
        answer.map_err(|error| {
            Refusal::new(ErrorCode::NetworkException, format!("broker {node_id}: {error}"))
        })?
    }

    /// Asks the link coordinator and the leaders of the mirrors of link `name` for reports, and
    /// merges those that arrive.
    pub(super) async fn gather_link(&self, view: &View, name: &str) -> BrokerReport {
        let leaders =
            view.partitions_of(name).filter_map(|(id, _)| view.image.partition(id)?.leader.known());
        let nodes: BTreeSet<_> = leaders.chain(view.image.link_coordinator()).gather();
        let ask = |node| self.ask_bridged(node, ReportLink(name.to_owned()), REPORT_TIMEOUT);
        let mut all = BrokerReport::default();
        for mut report in join_all(nodes.into_iter().map(ask)).await.into_iter().flatten() {
            all.led.append(&mut report.led);
            all.sync = all.sync.or(report.sync);
        }
        all
    }

    /// Fails while this broker is starting, because its metadata may still lack links that exist.
    pub fn check_knows_links(&self) -> Result<(), Refusal> {
        match self.signals.phase() {
            Phase::Registering { .. } | Phase::CatchingUp => {
                let message = format!("broker {} is starting", self.node_id());
                Err(Refusal::new(ErrorCode::CoordinatorLoadInProgress, message))
            }
            _ => Ok(()),
        }
    }

    pub fn link_names(&self) -> Vec<String> {
        self.links.view().mirrors.links.keys().cloned().collect()
    }

    pub fn mirror_partition_count(&self) -> usize {
        self.links.view().mirrors.partitions.len()
    }

    pub async fn link_status(&self, name: &str) -> Result<LinkStatus, Refusal> {
        let view = self.links.view();
        let link = view.mirrors.links.get(name).ok_or_else(|| unknown_link(name))?;
        let BrokerReport { mut led, mut sync } = self.gather_link(&view, name).await;
        let ends = sync.as_mut().map(|it| std::mem::take(&mut it.source_ends)).unwrap_or_default();
        let mirrors = view.partitions_of(name).filter_map(|(id, row)| {
            let leader = led.remove(&id);
            let progress = leader.as_ref().map(|it| &it.progress);
            Some(MirrorStatus {
                name: view.name(id)?,
                topic_id: id.topic_id,
                state: view.mirrors.state(id)?,
                source_end: ends.get(&id).copied().max(progress.and_then(|it| it.source_end)),
                failure: row.failure.clone(),
                skipped: row.skipped,
                converted: row.converted.max(progress.map_or(0, |it| it.converted)),
                cut_over: row.cut_over.clone(),
                current_ms: row.current_ms,
                leader,
            })
        });
        let mut mirrors: Vec<_> = mirrors.collect();
        mirrors.sort_by(|a, b| a.name.cmp(&b.name));
        let marks = view.image.rows::<LinkedAcl>();
        let copied = marks.keys().take_while(|_| link.is_cut_over).filter(|(of, _)| of == name);
        let revoked = copied.map(|(_, acl)| acl).filter(|acl| view.image.acls().get(acl).is_none());
        let settings = view.image.rows::<LinkedSetting>();
        let changed =
            settings.iter().take_while(|_| link.is_cut_over).filter_map(|((of, setting), mark)| {
                (of == name
                    && setting
                        .value_in(&view.image)
                        .is_none_or(|it| LinkedSetting::of(&it) != mark))
                .then_some((setting, mark))
            });
        Ok(LinkStatus {
            name: name.to_owned(),
            servers: link.access.servers(),
            security_protocol: link.access.security_protocol(),
            source_cluster_id: link.source_cluster_id.clone(),
            options: link.options.clone(),
            is_paused: link.is_paused,
            is_cut_over: link.is_cut_over,
            pending: link.pending.keys().cloned().collect(),
            sync,
            mirrors,
            hidden_topics: 0,
            revoked_acls: revoked.collect(),
            fenced: Vec::from_iter(view.image.link_additions(name).fenced),
            deleted: link
                .released
                .iter()
                .filter(|it| view.image.mirror_topic(it).is_none())
                .cloned()
                .collect(),
            changed_settings: changed.collect(),
            changed_roles: match link.is_cut_over {
                true => LinkedRole::changed(&view.image, name),
                false => Vec::new(),
            },
        })
    }
}

impl MirrorStatus {
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition: self.name.partition }
    }
}

impl LinkStatus {
    /// Returns the sorted names of the mirror topics that match the patterns in `topics`, or all if `topics` is empty.
    /// Fails if a pattern matches nothing.
    pub fn choose(&self, topics: &[String]) -> Result<Vec<String>, Refusal> {
        let all: BTreeSet<&str> = self.mirrors.iter().map(|it| &*it.name.topic).gather();
        if let Some(unknown) =
            topics.iter().find(|it| !all.iter().any(|name| LinkOptions::matches(it, name)))
        {
            let message = format!(
                "link {} has no mirror topic {unknown:.249?}{}",
                self.name,
                LinkOptions::hint(unknown)
            );
            return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        let chosen = all.into_iter().filter(|it| LinkOptions::selects(topics, it));
        Ok(chosen.map(str::to_owned).collect())
    }

    /// Returns the mirror partitions of `topics`, which must be sorted.
    pub fn mirrors_of<'a>(
        &'a self,
        topics: &'a [String],
    ) -> impl Iterator<Item = &'a MirrorStatus> + Send {
        self.mirrors
            .iter()
            .filter(|it| topics.binary_search_by(|name| name.as_str().cmp(&it.name.topic)).is_ok())
    }
}
