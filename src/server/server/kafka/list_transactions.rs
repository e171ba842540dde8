//! ListTransactions: those that this broker coordinates, and that pass all filters.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::dispatch::{Call, Reply};
use crate::coordinator::transaction::{State, Transaction};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction,
};
use crate::types::pattern::whole_match;
use crate::types::tasks::spawn_blocking;
use crate::types::{TimestampMs, time};

/// States that Kafka has in memory only: known, and never found.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(super) async fn handle(
    call: Call,
    request: ListTransactionsRequest,
) -> Reply<ListTransactionsResponse> {
    let mut response = ListTransactionsResponse::default();
    let is_known = |name: &str| {
        PASSING_STATES.contains(&name) || State::ALL.iter().any(|state| state.name() == name)
    };
    let unknown = request.state_filters.iter().filter(|name| !is_known(name)).cloned();
    response.unknown_state_filters = unknown.collect();
    match list(&call, &request).await {
        Ok(found) => response.transaction_states = found,
        Err(code) => response.error_code = code.code(),
    }
    response.into()
}

async fn list(
    call: &Call,
    request: &ListTransactionsRequest,
) -> Result<Vec<ListedTransaction>, ErrorCode> {
    let filter = Arc::new(Filter::of(request));
    let mut listed = call.service().list_transactions(&call.context, move |it| filter.passes(it)).await?;
    let Some(pattern) = request.transactional_id_pattern.clone().filter(|it| !it.is_empty()) else {
        return Ok(listed);
    };
    // The client chooses how long this takes.
    let matching = spawn_blocking(move || {
        let regex = whole_match(&pattern, PATTERN_SIZE_MAX).map_err(|_| ErrorCode::InvalidRegularExpression)?;
        listed.retain(|it| regex.is_match(&it.transactional_id));
        Ok(listed)
    });
    matching.await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
}

struct Filter {
    /// `None`: all.
    states: Option<Vec<State>>,
    producer_ids: BTreeSet<i64>,
    /// Started before this.
    started_before_ms: Option<TimestampMs>,
}

const PATTERN_SIZE_MAX: usize = 10 << 20;

impl Filter {
    fn of(request: &ListTransactionsRequest) -> Self {
        let asked = &request.state_filters;
        let named = |state: &&State| asked.iter().any(|name| **name == *state.name());
        let duration_ms = request.duration_filter;
        Self {
            states: (!asked.is_empty()).then(|| State::ALL.iter().filter(named).copied().collect()),
            producer_ids: request.producer_id_filters.iter().copied().collect(),
            started_before_ms: (duration_ms >= 0)
                .then(|| time::wall_ms().saturating_sub(duration_ms)),
        }
    }

    fn passes(&self, transaction: &Transaction) -> bool {
        let producer_id = transaction.producer.id;
        self.states.as_ref().is_none_or(|states| states.contains(&transaction.state))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&producer_id))
            && self.started_before_ms.is_none_or(|before| transaction.started_ms < before)
    }
}
