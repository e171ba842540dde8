//! The routes of the cluster as a whole: health, brokers, the quorum, upgrades and metadata.

use std::mem::take;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, DryRun, Filtered, Query};
use super::output::{Json, Reply, Warned, listing, warned};
use crate::cluster::health::Health;
use crate::cluster::metadata_views::MetadataSnapshot;
use crate::cluster::quorum::{QuorumChange, QuorumDescription};
use crate::cluster::upgrade::{Finalization, UpgradeStatus};
use crate::protocol::native::{METADATA_LOG_LIMIT_MAX, MetadataLogPage, MetadataLogRequest};
use crate::service::inventory::{BrokerView, ClusterView, QuorumView};
use crate::service::traffic::ClusterTraffic;
use crate::types::NodeId;

pub(super) async fn health(call: Call, (): ()) -> Reply<Health> {
    Ok(Json(call.cluster.health(&call.context).await?))
}

pub(super) async fn summary(call: Call, (): ()) -> Reply<ClusterView> {
    Ok(Json(call.node.cluster_view(&call.context)?))
}

pub(super) async fn traffic(call: Call, (): ()) -> Reply<ClusterTraffic> {
    Ok(Json(call.node.cluster_traffic(&call.context).await?))
}

listing!(BrokerList { brokers: BrokerView });

#[derive(Deserialize, JsonSchema)]
pub(super) struct BrokerFilter {
    /// Lists only the brokers in this rack.
    rack: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WithDisk {
    /// If true, includes each broker's disk usage.
    #[serde(default)]
    disk: bool,
}

pub(super) async fn brokers(
    call: Call,
    ((Query(filter), Query(page)), Query(wanted)): (Filtered<BrokerFilter>, Query<WithDisk>),
) -> Reply<BrokerList> {
    let mut brokers = call.node.brokers_view(&call.context)?;
    brokers.retain(|broker| filter.rack.is_none() || broker.rack == filter.rack);
    let Json(mut list) = BrokerList::page(brokers, &page);
    if wanted.disk {
        let disks = list.brokers.iter_mut().map(|it| (NodeId(it.node_id), &mut it.disk)).collect();
        call.cluster.add_disk_use(Some(&call.context), disks).await;
    }
    Ok(Json(list))
}

pub(super) async fn broker(call: Call, Query(wanted): Query<WithDisk>) -> Reply<BrokerView> {
    let mut broker = call.node.broker_view(&call.context, &call.name)?;
    if wanted.disk {
        call.cluster
            .add_disk_use(Some(&call.context), vec![(NodeId(broker.node_id), &mut broker.disk)])
            .await;
    }
    Ok(Json(broker))
}

pub(super) async fn quorum(call: Call, (): ()) -> Reply<QuorumView> {
    Ok(Json(call.node.quorum_view(&call.context)?))
}

async fn change_quorum(call: &Call, change: QuorumChange) -> Reply<Warned<QuorumDescription>> {
    Ok(warned(call.cluster.change_quorum(&call.context, change).await?, |it| {
        take(&mut it.warnings)
    }))
}

pub(super) async fn add_voter(call: Call, (): ()) -> Reply<Warned<QuorumDescription>> {
    change_quorum(&call, QuorumChange::AddVoter(call.node_id()?)).await
}

pub(super) async fn remove_voter(call: Call, (): ()) -> Reply<Warned<QuorumDescription>> {
    change_quorum(&call, QuorumChange::RemoveVoter(call.node_id()?)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ControllerTransfer {
    /// The voter that becomes the active controller.
    node_id: NodeId,
}

pub(super) async fn transfer(
    call: Call,
    Body(to): Body<ControllerTransfer>,
) -> Reply<Warned<QuorumDescription>> {
    change_quorum(&call, QuorumChange::TransferLeadership(to.node_id)).await
}

pub(super) async fn upgrade(call: Call, (): ()) -> Reply<Warned<UpgradeStatus>> {
    Ok(warned(call.cluster.upgrade_status(&call.context).await?, |it| it.warning.take()))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Level {
    /// The format level to finalize. Default: the newest level.
    level: Option<i16>,
}

pub(super) async fn finalize(
    call: Call,
    (Query(Level { level }), Query(DryRun { dry_run })): (Query<Level>, Query<DryRun>),
) -> Reply<Finalization> {
    Ok(Json(call.cluster.finalize_upgrade(&call.context, level, dry_run).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct TopicChoice {
    /// Limits the request to this topic. Default: all topics.
    pub(super) topic: Option<String>,
}

pub(super) async fn metadata(
    call: Call,
    Query(TopicChoice { topic }): Query<TopicChoice>,
) -> Reply<Warned<MetadataSnapshot>> {
    let snapshot = call.cluster.metadata_snapshot(&call.context, topic.as_deref()).await?;
    Ok(warned(snapshot, |it| take(&mut it.warnings)))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct LogQuery {
    /// The `next` value of the previous page. By default, the page starts at the newest change.
    from: Option<u64>,
    /// The page size in entries. The page includes the whole batch in which this count is reached. Default: 100.
    #[schemars(range(min = 1, max = METADATA_LOG_LIMIT_MAX))]
    limit: Option<u32>,
    /// Lists only the entries whose principal, request or changes contain this text.
    contains: Option<String>,
}

pub(super) async fn metadata_log(
    call: Call,
    Query(query): Query<LogQuery>,
) -> Reply<MetadataLogPage> {
    let request = MetadataLogRequest {
        from: query.from,
        limit: query.limit.unwrap_or(100),
        contains: query.contains.unwrap_or_default(),
    };
    Ok(Json(call.node.metadata_log(&call.context, &request)?))
}
