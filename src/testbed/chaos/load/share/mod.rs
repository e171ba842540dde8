//! A share group (KIP-932) that consumes a topic of its own, always over Kafka's protocol.

mod consumer;
mod progress;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::progress::Progress;
use super::{FIRST_SHARE_KEY, Plan, Tools, Workload};
use crate::chaos::recorder::Recorder;
use crate::checker::{KeyEnd, ShareEvent};
use crate::cli::output::say;
use crate::client::share::{Membership, omitted, succeeded};
use crate::client::{Error, KafkaConnection};
use crate::protocol::kafka::{
    AlterConfigsResource, AlterableConfig, Api, IncrementalAlterConfigsRequest, RESOURCE_GROUP,
    Text,
};
use crate::types::random;
use crate::types::tasks::boxed;

/// The highest `share.delivery.count.limit` within Kafka's default bounds.
const DELIVERIES_MAX: i16 = 10;
/// The lowest `share.record.lock.duration.ms` within Kafka's default bounds.
const LOCK_MS: i32 = 15_000;
/// Share group members per unit of `--consumers`, enough that they compete for the partitions of a
/// default run.
const MEMBERS_PER_CONSUMER: u32 = 3;
/// Kafka's default `group.share.max.size`.
const MEMBERS_MAX: u32 = 200;
/// The request timeout, which is longer than any injected pause of a node.
const CALL_MAX: Duration = Duration::from_secs(12);
const RETRY: Duration = Duration::from_millis(100);
/// How often the share group's members send heartbeats. Shorter than the interval that coordinators request, so that a
/// short run gets its assignments early.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// At the end of a run, the wait for the share group to consume the remaining records fails if no new record is
/// delivered for this long.
const STALL_MAX: Duration = Duration::from_secs(180);

/// The members of the workload's share group. Dropping this value stops them.
#[derive(Debug, Default)]
pub(super) struct ShareGroup {
    tasks: JoinSet<()>,
    progress: Arc<Mutex<Progress>>,
}

impl ShareGroup {
    pub(super) fn size(plan: &Plan) -> u32 {
        (plan.consumers * MEMBERS_PER_CONSUMER).min(MEMBERS_MAX)
    }

    /// Sets the group's configs. Call it before the first member joins.
    pub(super) async fn prepare(plan: &Plan, recorder: &Recorder) -> Result<(), Error> {
        let mut connection = connect_to_any(plan).await?;
        connection.version(Api::ShareFetch)?;
        let mut set = async |name: &'static str, value: String| {
            let config = AlterableConfig {
                name: name.into(),
                config_operation: 0,
                value: Some(value.into()),
            };
            let resources = vec![AlterConfigsResource {
                resource_type: RESOURCE_GROUP,
                resource_name: group_id(plan),
                configs: vec![config],
            }];
            let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
            let results = connection.call(&request, CALL_MAX).await?.responses;
            let result = results.first().ok_or_else(|| omitted("the group"))?;
            succeeded(result.error_code, result.error_message.as_ref())
        };
        set("share.auto.offset.reset", "earliest".to_owned()).await?;
        set("share.delivery.count.limit", DELIVERIES_MAX.to_string()).await?;
        if let Err(error) = set("share.record.lock.duration.ms", LOCK_MS.to_string()).await {
            say(format_args!("the share group keeps the brokers' lock duration: {error}"));
        }
        let keys = (FIRST_SHARE_KEY..FIRST_SHARE_KEY + plan.partitions).collect();
        recorder.record_share(&ShareEvent::Subscribe { keys });
        Ok(())
    }

    pub(super) fn add_member(&mut self, tools: Tools) {
        let topic = tools.plan.topic(Workload::Share);
        let membership = Membership::new(&tools.client, &group_id(&tools.plan), &topic);
        let (assign, assigned) = watch::channel(BTreeSet::new());
        let (identity, progress) = (membership.identity.clone(), self.progress.clone());
        self.tasks.spawn(boxed(keep(membership, assign, progress.clone())));
        self.tasks.spawn(boxed(consumer::run(tools, identity, assigned, progress)));
    }

    /// Waits until the share group has no more records to deliver below the end offsets `ends`, and
    /// stops the members.
    pub(super) async fn drain(
        &mut self,
        ends: &[KeyEnd],
        recorder: &Recorder,
    ) -> Result<(), Error> {
        self.progress.lock().forget_idle_times();
        let (mut count, mut deadline) = (0, Instant::now() + STALL_MAX);
        while !self.progress.lock().is_drained(ends) {
            let delivered = self.progress.lock().first_deliveries;
            if delivered > count {
                (count, deadline) = (delivered, Instant::now() + STALL_MAX);
            } else if Instant::now() >= deadline {
                let cause = self.progress.lock().last_error.take();
                let cause = cause.unwrap_or_else(|| "no error".to_owned());
                let what = "the drain of the share group";
                return Err(Error::Deadline { what, within: STALL_MAX, cause });
            }
            sleep(RETRY).await;
        }
        self.tasks.shutdown().await;
        recorder.record_share(&ShareEvent::Drained);
        Ok(())
    }
}

/// Sends a member's heartbeats and publishes its assignment, until the future is dropped.
async fn keep(
    mut membership: Membership,
    assign: watch::Sender<BTreeSet<i32>>,
    progress: Arc<Mutex<Progress>>,
) {
    loop {
        match membership.heartbeat().await {
            Ok(()) => drop(assign.send_replace(membership.partitions.clone())),
            Err(error) => progress.lock().last_error = Some(format!("heartbeat: {error}")),
        }
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Returns the share group's id, which equals the name of its topic.
fn group_id(plan: &Plan) -> Text {
    plan.topic(Workload::Share).into()
}

/// Connects to the first bootstrap address that works, trying each once and starting at a random
/// one.
async fn connect_to_any(plan: &Plan) -> Result<KafkaConnection, Error> {
    const CONNECT_MAX: Duration = Duration::from_secs(5);
    let mut addresses = plan.bootstrap.bootstrap.clone();
    let first = random::Seeded(random::seed()).below(addresses.len());
    addresses.rotate_left(first);
    let mut failure = Error::NoAddress;
    for address in addresses {
        match KafkaConnection::open(&address, &plan.security, CONNECT_MAX).await {
            Ok(connection) => return Ok(connection),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
