//! Transactions: listing, description and abort.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result};
use crate::service::command_checks::CountHiddenPartitions;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::time;

#[derive(Debug, Serialize, JsonSchema)]
pub struct TransactionSummary {
    pub id: String,
    pub state: String,
    producer_id: i64,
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
    /// Further partitions, of topics that the caller may not describe.
    pub omitted_partitions: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TransactionAbort {
    id: String,
    open: bool,
    /// False if no transaction was open.
    pub aborted: bool,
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
        });
        Ok(all.filter(|it| self.may_describe(context, Resource::TransactionalId(&it.id))).collect())
    }

    pub async fn describe_transaction(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionDescription> {
        let resource = Resource::TransactionalId(id);
        let admin = self.admin_for(context, AclOperation::Describe, resource).await?;
        let found = admin.describe_transaction(id).await?;
        let state = found.transaction_state.as_str();
        let is_open = found.transaction_start_time_ms >= 0
            && matches!(state, "Ongoing" | "PrepareCommit" | "PrepareAbort");
        let call = CountHiddenPartitions { id: id.to_owned() };
        // Below format level 6 the coordinator does not count, but an ongoing transaction has a partition.
        let at_least = usize::from(state == "Ongoing" && found.topics.is_empty());
        let hidden = Box::pin(admin.call_enveloped(&call)).await.unwrap_or(at_least);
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
        })
    }

    /// The dry run of [`ClusterService::abort_transaction`].
    pub(crate) async fn check_abort(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionAbort> {
        self.policy.authorize(context, AclOperation::Write, Resource::TransactionalId(id))?;
        let open = self.describe_transaction(context, id).await?.open_ms.is_some();
        Ok(TransactionAbort { id: id.to_owned(), open, aborted: false })
    }

    /// Aborts the open transaction and fences its producer.
    pub async fn abort_transaction(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<TransactionAbort> {
        let resource = Resource::TransactionalId(id);
        let admin = self.admin_for(context, AclOperation::Write, resource).await?;
        let aborted = admin.abort_transaction(id).await?;
        Ok(TransactionAbort { id: id.to_owned(), open: false, aborted })
    }
}
