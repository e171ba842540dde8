//! Transactions: listing, description and abort.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::{ClusterService, Result};
use crate::broker::{HangingSearch, HangingTransaction};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::command_checks::CountHiddenPartitions;
use crate::service::hanging_calls::{AbortHanging, ListHanging, abort_permission};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{HostPort, time};

/// The state shown for a transaction that is open in partitions, but that no coordinator knows.
const HANGING: &str = "Hanging";
/// The timeout for asking a broker for hanging transactions, so that a frozen broker does not hold up the
/// abort of an ordinary one.
const HANGING_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, JsonSchema)]
pub struct TransactionSummary {
    pub id: String,
    pub state: String,
    pub producer_id: i64,
    /// The partitions in which this producer has a hanging transaction: an open one that no coordinator will end.
    pub hanging_partitions: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TransactionDescription {
    id: String,
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub timeout_ms: i32,
    /// The age of the open transaction, if there is one.
    pub open_ms: Option<i64>,
    pub partitions: Vec<String>,
    /// The number of partitions that are omitted because the caller may not describe their topics.
    pub omitted_partitions: usize,
    /// The partitions in which this producer has a hanging transaction: an open one that no coordinator will end.
    pub hanging_partitions: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TransactionAbort {
    id: String,
    open: bool,
    /// False if no transaction was open.
    pub aborted: bool,
    /// The partitions in which the transaction was hanging.
    pub hanging_partitions: Vec<String>,
    /// Warnings about checks that could not be made, and about hanging records that may have been committed.
    pub warnings: Vec<String>,
}

#[derive(Default)]
struct Hanging {
    /// The hanging transactions, each with the address of its partition's leader.
    found: Vec<(HostPort, HangingTransaction)>,
    /// The reasons why the search may have missed hanging transactions.
    gaps: BTreeSet<String>,
}

impl Hanging {
    /// The warnings for aborting a transaction whose coordinator state is `state`. Fails if there is nothing to abort,
    /// but the search for hanging transactions was incomplete.
    fn warnings(&self, state: &str) -> Result<Vec<String>, Refusal> {
        let mut all: Vec<_> = self
            .gaps
            .iter()
            .map(|it| format!("a transaction may hang unseen, because {it}"))
            .collect();
        if !all.is_empty() && self.found.is_empty() && !is_open(state) {
            let message = format!(
                "found nothing to abort, but {}; see `kontiki cluster status`",
                all.join("; ")
            );
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
        }
        all.extend(self.found.iter().filter(|_| state != "CompleteAbort").map(|(_, it)| {
            format!(
                "the records that hang in {} may have been committed; `kontiki consume` still reads them from offset {}",
                partition_of(it),
                it.first_offset
            )
        }));
        Ok(all)
    }

    fn partitions(&self) -> Vec<String> {
        self.found.iter().map(|(_, it)| partition_of(it)).collect()
    }

    fn without_coordinator(&self) -> Option<&HangingTransaction> {
        self.found.iter().map(|(_, it)| it).find(|it| it.transactional_id.is_none())
    }
}

fn is_open(state: &str) -> bool {
    matches!(state, "Ongoing" | "PrepareCommit" | "PrepareAbort")
}

fn partition_of(hanging: &HangingTransaction) -> String {
    format!("{}-{}", hanging.topic, hanging.partition)
}

impl ClusterService {
    pub async fn list_transactions(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<TransactionSummary>> {
        let listed = self.source.admin().await?.list_transactions().await?;
        let all = listed.into_iter().map(|it| TransactionSummary {
            id: it.transactional_id.to_string(),
            state: it.transaction_state.to_string(),
            producer_id: it.producer_id,
            hanging_partitions: Vec::new(),
        });
        let mut all: Vec<_> = all
            .filter(|it| self.may_describe(context, Resource::TransactionalId(&it.id)))
            .collect();
        for (_, hanging) in Box::pin(self.hanging(context, None)).await?.found {
            let (id, partition) = (hanging.id(), partition_of(&hanging));
            match all.iter_mut().find(|it| it.id == id) {
                Some(listed) => listed.hanging_partitions.push(partition),
                None => all.push(TransactionSummary {
                    id,
                    state: HANGING.to_owned(),
                    producer_id: hanging.producer_id,
                    hanging_partitions: vec![partition],
                }),
            }
        }
        Ok(all)
    }

    /// Asks all live brokers for the hanging transactions of transactional id `id`, or of all ids.
    async fn hanging(&self, context: &RequestContext, id: Option<&str>) -> Result<Hanging> {
        let admin = self.source.admin().await?;
        let (view, call, mut asked) = (admin.refresh().await?, Sealed::new(&ListHanging), vec![]);
        let live = view.brokers.values().filter(|it| !it.fenced);
        let addresses: Vec<_> = live.map(|it| &it.endpoints.client).collect();
        for address in &addresses {
            let answer = admin.call_enveloped_at::<HangingSearch>(address, &call);
            asked.push(timeout(HANGING_TIMEOUT, answer));
        }
        let (answers, mut all) = (join_all(asked).await, Hanging::default());
        for (address, answer) in addresses.into_iter().zip(answers) {
            match answer {
                Ok(Ok(Ok(HangingSearch { found, gaps }))) => {
                    all.found.extend(found.into_iter().map(|it| (address.clone(), it)));
                    all.gaps.extend(gaps);
                }
                Ok(Ok(Err(refusal))) if refusal.code == ErrorCode::UnsupportedVersion => {
                    return Err(refusal.into());
                }
                _ => _ = all.gaps.insert(format!("the broker at {address} did not answer")),
            }
        }
        all.found.retain(|(_, it)| {
            id.is_none_or(|id| it.id() == id)
                && self.may_describe(context, abort_permission(it).1)
                && self.may_describe(context, Resource::Topic(&it.topic))
        });
        all.found.sort_by_key(|(_, it)| (it.topic.clone(), it.partition));
        Ok(all)
    }

    pub async fn describe_transaction(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionDescription> {
        let resource = Resource::TransactionalId(id);
        let admin = self.admin_for(context, AclOperation::Describe, resource).await?;
        let hanging = Box::pin(self.hanging(context, Some(id))).await?;
        if let Some(found) = hanging.without_coordinator() {
            return Ok(TransactionDescription {
                id: id.to_owned(),
                state: HANGING.to_owned(),
                producer_id: found.producer_id,
                producer_epoch: found.producer_epoch,
                timeout_ms: -1,
                open_ms: None,
                partitions: Vec::new(),
                omitted_partitions: 0,
                hanging_partitions: hanging.partitions(),
            });
        }
        let found = admin.describe_transaction(id).await?;
        let state = found.transaction_state.as_str();
        let is_open = found.transaction_start_time_ms >= 0 && is_open(state);
        let call = CountHiddenPartitions { id: id.to_owned() };
        let hidden: usize = Box::pin(admin.call_enveloped(&call)).await?;
        let fetched: usize = found.topics.iter().map(|it| it.partitions.len()).sum();
        let partitions = (found.topics.iter())
            .filter(|it| self.may_describe(context, Resource::Topic(it.topic.as_str())))
            .flat_map(|it| it.partitions.iter().map(|number| format!("{}-{number}", it.topic)));
        let partitions: Vec<String> = partitions.collect();
        Ok(TransactionDescription {
            id: id.to_owned(),
            state: found.transaction_state.to_string(),
            producer_id: found.producer_id,
            producer_epoch: found.producer_epoch,
            timeout_ms: found.transaction_timeout_ms,
            open_ms: is_open
                .then(|| time::wall_ms().saturating_sub(found.transaction_start_time_ms)),
            omitted_partitions: hidden + fetched - partitions.len(),
            partitions,
            hanging_partitions: hanging.partitions(),
        })
    }

    /// Plans the abort of transactional id `id` without changing anything. Also returns the hanging
    /// transactions of this id.
    async fn plan_abort(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<(TransactionAbort, Hanging)> {
        let resource = Resource::TransactionalId(id);
        let admin = self.admin_for(context, AclOperation::Write, resource).await?;
        let hanging = Box::pin(self.hanging(context, Some(id))).await?;
        for (_, transaction) in &hanging.found {
            let (operation, resource) = abort_permission(transaction);
            self.policy.authorize(context, operation, resource)?;
        }
        let state = match hanging.without_coordinator() {
            Some(_) => HANGING.to_owned(),
            None => admin.describe_transaction(id).await?.transaction_state.to_string(),
        };
        let plan = TransactionAbort {
            id: id.to_owned(),
            open: is_open(&state) || !hanging.found.is_empty(),
            aborted: false,
            hanging_partitions: hanging.partitions(),
            warnings: hanging.warnings(&state)?,
        };
        Ok((plan, hanging))
    }

    /// The dry run of [`ClusterService::abort_transaction`].
    pub async fn check_abort(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionAbort> {
        Ok(Box::pin(self.plan_abort(context, id)).await?.0)
    }

    /// Aborts the open transaction of `id` and fences its producer. Also aborts the hanging transactions of this id.
    pub async fn abort_transaction(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionAbort> {
        let (plan, hanging) = Box::pin(self.plan_abort(context, id)).await?;
        let admin = self.source.admin().await?;
        for (leader, transaction) in &hanging.found {
            let call = Sealed::new(&AbortHanging(transaction.clone()));
            Box::pin(admin.call_enveloped_at::<()>(leader, &call)).await??;
        }
        let was_open =
            hanging.without_coordinator().is_none() && admin.abort_transaction(id).await?;
        Ok(TransactionAbort { open: false, aborted: was_open || !hanging.found.is_empty(), ..plan })
    }
}
