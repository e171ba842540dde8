//! The heartbeats of one member, which bring its assignment.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use super::progress::Progress;
use super::{CALL_MAX, Identity, RETRY, connect_to_any, omitted, succeeded};
use crate::cli::chaos::load::{Plan, Workload};
use crate::client::{Error, KafkaConnection};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{FindCoordinatorRequest, ShareGroupHeartbeatRequest, Text};
use crate::types::HostPort;

/// Below the interval that coordinators ask for, so that a short run has its assignments early.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped. The last assignment stays in force while the coordinator is away.
pub(super) async fn keep(
    plan: Plan,
    identity: Identity,
    assign: watch::Sender<BTreeSet<i32>>,
    progress: Arc<Mutex<Progress>>,
) {
    let mut epoch = 0;
    loop {
        let Err(error) = beat(&plan, &identity, &mut epoch, &assign).await;
        if matches!(error.code(), Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch)) {
            epoch = 0;
        }
        progress.lock().last_error = Some(format!("heartbeat: {error}"));
        sleep(RETRY).await;
    }
}

async fn beat(
    plan: &Plan,
    identity: &Identity,
    epoch: &mut i32,
    assign: &watch::Sender<BTreeSet<i32>>,
) -> Result<Infallible, Error> {
    let address = find_coordinator(plan, &identity.group).await?;
    let mut connection = KafkaConnection::open(&address, &plan.security, CALL_MAX).await?;
    let mut topics = Some(vec![Text::from(plan.topic(Workload::Share))]);
    loop {
        let request = ShareGroupHeartbeatRequest {
            group_id: identity.group.clone(),
            member_id: identity.member.clone(),
            member_epoch: *epoch,
            rack_id: None,
            subscribed_topic_names: topics.take(),
        };
        let response = connection.call(&request, CALL_MAX).await?;
        succeeded(response.error_code, response.error_message.as_ref())?;
        *epoch = response.member_epoch;
        if let Some(assignment) = response.assignment.0 {
            let partitions = assignment.topic_partitions.into_iter().flat_map(|it| it.partitions);
            assign.send_replace(partitions.collect());
        }
        sleep(INTERVAL).await;
    }
}

async fn find_coordinator(plan: &Plan, group: &Text) -> Result<HostPort, Error> {
    let request =
        FindCoordinatorRequest { coordinator_keys: vec![group.clone()], ..Default::default() };
    let mut connection = connect_to_any(plan).await?;
    let response = connection.call(&request, CALL_MAX).await?;
    let found = response.coordinators.first().ok_or_else(|| omitted("the group"))?;
    succeeded(found.error_code, found.error_message.as_ref())?;
    let port = u16::try_from(found.port)
        .map_err(|_| Error::Protocol(format!("the coordinator has port {}", found.port)))?;
    Ok(HostPort { host: found.host.to_string(), port })
}
