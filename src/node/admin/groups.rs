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
use crate::cluster::groups::{
    GroupDeletion, GroupDescription, GroupSummary, OffsetReset, ResetRequest, ResetTarget,
};
use crate::cluster::transactions::{TransactionAbort, TransactionDescription, TransactionSummary};

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Lists only the groups or transactions whose id contains this text.
    name: Option<String>,
    /// Lists only the groups or transactions in this state, such as `Stable`, `Empty` or `Ongoing`.
    state: Option<String>,
}

const GROUP_STATES: [&str; 8] = [
    "Empty",
    "Stable",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];
const TRANSACTION_STATES: [&str; 9] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
    "Hanging",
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

#[derive(Deserialize, JsonSchema)]
pub(super) struct WithLag {
    /// If true, includes the total lag of each group on the page.
    #[serde(default)]
    lag: bool,
}

pub(super) async fn list(
    call: Call,
    ((Query(filter), Query(page)), Query(WithLag { lag })): (Filtered<Filter>, Query<WithLag>),
) -> Reply<GroupList> {
    filter.check(&GROUP_STATES)?;
    let mut groups = call.cluster.list_groups(&call.context).await?;
    groups.retain(|group| filter.passes(&group.name, &group.state));
    groups.sort_by(|left, right| left.name.cmp(&right.name));
    let Json(mut list) = GroupList::page(groups, &page);
    if lag {
        call.cluster.add_lag(&call.context, &mut list.groups).await;
    }
    Ok(Json(list))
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
    /// The topic whose offsets are reset. Give exactly one of `topic`, `topics` and `all_topics`.
    topic: Option<String>,
    #[schemars(length(min = 1))]
    topics: Option<Vec<String>>,
    /// If true, resets every partition in which the group has a committed offset.
    #[serde(default)]
    all_topics: bool,
    /// The position to reset to: `earliest`, `latest`, an offset, a time (`2026-03-14T15:09:26Z`) or an age (`10m`).
    to: Option<String>,
    /// The amount to add to each committed offset, as an alternative to `to`. A negative number rewinds.
    shift_by: Option<i64>,
    /// The partitions to reset in each topic. Default: all partitions.
    partitions: Option<Vec<i32>>,
}

pub(super) async fn reset_offsets(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<ResetOffsets>,
) -> Reply<Warned<OffsetReset>> {
    let to = match (body.to, body.shift_by) {
        (Some(to), None) => ResetTarget::Position(position(&to)?),
        (None, Some(by)) => ResetTarget::Shift(by),
        _ => return Err(Problem::bad_request("give either `to` or `shift_by`")),
    };
    let topics = match (body.topic, body.topics, body.all_topics) {
        (Some(topic), None, false) => vec![topic],
        (None, Some(topics), false) if !topics.is_empty() => topics,
        (None, None, true) if body.partitions.is_none() => Vec::new(),
        (None, None, true) => {
            return Err(Problem::bad_request("`all_topics` takes no `partitions`"));
        }
        _ => {
            return Err(Problem::bad_request(
                "give one of `topic`, a non-empty `topics` and `all_topics`",
            ));
        }
    };
    let partitions = chosen(body.partitions)?;
    let request = ResetRequest { group: call.name.clone(), topics, partitions, to, dry_run };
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
