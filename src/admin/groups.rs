//! The routes under `/v1/groups` and `/v1/transactions`.

use std::mem::take;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query, contains};
use super::output::{Json, Reply, Warned, listing, warned};
use super::problem::Problem;
use super::records::position;
use super::topics::chosen;
use crate::service::cluster::groups::{
    GroupDeletion, GroupDescription, GroupSummary, OffsetReset, ResetRequest,
};
use crate::service::cluster::transactions::{
    TransactionAbort, TransactionDescription, TransactionSummary,
};

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Only those whose id contains this text.
    name: Option<String>,
    /// Only those in this state, such as `Stable`, `Empty` or `Ongoing`.
    state: Option<String>,
}

const GROUP_STATES: [&str; 7] = [
    "Empty",
    "Stable",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Dead",
];
const TRANSACTION_STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
];

impl Filter {
    fn check(&self, states: &[&str]) -> Result<(), Problem> {
        match &self.state {
            Some(state) if !states.iter().any(|it| it.eq_ignore_ascii_case(state)) => {
                Err(Problem::bad_request(format!(
                    "unknown state {state:?}; expected one of {}",
                    states.join(", ")
                )))
            }
            _ => Ok(()),
        }
    }

    fn passes(&self, name: &str, state: &str) -> bool {
        contains(name, self.name.as_ref())
            && self.state.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(state))
    }
}

listing!(GroupList { groups: GroupSummary });

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<GroupList> {
    filter.check(&GROUP_STATES)?;
    let mut groups = call.cluster.list_groups(&call.context).await?;
    groups.retain(|group| filter.passes(&group.name, &group.state));
    groups.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(GroupList::page(groups, &page))
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<GroupDescription> {
    Ok(Json(call.cluster.describe_group(&call.context, &call.name).await?))
}

pub(super) async fn delete(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Reply<GroupDeletion> {
    Ok(Json(call.cluster.delete_groups(&call.context, vec![call.name.clone()], dry_run).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetOffsets {
    topic: String,
    /// `earliest`, `latest`, an offset, a time (`2026-03-14T15:09:26Z`) or an age (`10m`).
    to: String,
    /// Default: all.
    partitions: Option<Vec<i32>>,
}

pub(super) async fn reset_offsets(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<ResetOffsets>,
) -> Reply<Warned<OffsetReset>> {
    let (to, partitions) = (position(&body.to)?, chosen(body.partitions)?);
    let request =
        ResetRequest { group: call.name.clone(), topic: body.topic, partitions, to, dry_run };
    Ok(warned(call.cluster.reset_offsets(&call.context, request).await?, |it| {
        take(&mut it.warnings)
    }))
}

listing!(TransactionList { transactions: TransactionSummary });

pub(super) async fn transactions(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<TransactionList> {
    filter.check(&TRANSACTION_STATES)?;
    let mut transactions = call.cluster.list_transactions(&call.context).await?;
    transactions.retain(|it| filter.passes(&it.id, &it.state));
    transactions.sort_by(|left, right| left.id.cmp(&right.id));
    Ok(TransactionList::page(transactions, &page))
}

pub(super) async fn transaction(call: Call, (): ()) -> Reply<TransactionDescription> {
    Ok(Json(call.cluster.describe_transaction(&call.context, &call.name).await?))
}

pub(super) async fn abort(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Reply<TransactionAbort> {
    Ok(Json(match dry_run {
        true => call.cluster.check_abort(&call.context, &call.name).await?,
        false => call.cluster.abort_transaction(&call.context, &call.name).await?,
    }))
}
