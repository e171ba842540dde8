//! Samples the state of many transactional ids in one round trip, by asking every broker at once.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use super::exchange::{Exchange, Whom};
use super::{Admin, Error};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::DescribeTransactionsRequest;
use crate::types::gather::Gather;
use crate::types::{HostPort, ProducerId, TimestampMs};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionState {
    pub producer_id: ProducerId,
    pub epoch: i16,
    /// Kafka's name for the transaction state: `Ongoing`, `PrepareCommit`, `CompleteAbort` and so on.
    pub state: String,
    /// The start time of the current or most recent transaction.
    pub started_ms: TimestampMs,
}

#[derive(Debug)]
pub struct TransactionWatch {
    admin: Admin,
    brokers: BTreeMap<HostPort, Exchange>,
}

impl TransactionWatch {
    /// Creates a watch that knows no brokers until [`TransactionWatch::refresh`] is called.
    pub fn new(admin: &Admin) -> Self {
        Self { admin: admin.clone(), brokers: BTreeMap::new() }
    }

    /// How long the client retries a call.
    pub fn timeout(&self) -> Duration {
        self.admin.cluster.deadline
    }

    /// Updates the set of live brokers, keeping the open connections to those that remain.
    pub async fn refresh(&mut self) -> Result<(), Error> {
        let serving = self.admin.refresh().await?.serving()?;
        self.brokers.retain(|address, _| serving.contains(address));
        for address in serving {
            self.brokers
                .entry(address)
                .or_insert_with(|| Exchange::new(self.admin.cluster.clone()));
        }
        Ok(())
    }

    /// Returns the state of each transactional id, or `None` for an id that does not exist. An id is omitted unless
    /// exactly one coordinator answered for it.
    pub async fn sample(
        &mut self,
        ids: &[String],
    ) -> Result<BTreeMap<String, Option<TransactionState>>, Error> {
        const IDS_MAX: usize = 1000;
        let mut answers: BTreeMap<String, Vec<Option<TransactionState>>> = BTreeMap::new();
        for ids in ids.chunks(IDS_MAX) {
            let transactional_ids = ids.iter().map(|id| id.clone().into()).collect();
            let request = &DescribeTransactionsRequest { transactional_ids };
            let asked = self.brokers.iter_mut().map(|(address, exchange)| async move {
                exchange.attempt(&Whom::Broker(address.clone()), 0, request, |_| 0).await
            });
            for response in join_all(asked).await {
                let rows = match response {
                    Ok(response) => response.transaction_states,
                    Err(error) if error.is_unreachable() => continue,
                    Err(error) => return Err(error),
                };
                for row in rows {
                    let state = match ErrorCode::from_code(row.error_code) {
                        ErrorCode::None => Some(TransactionState {
                            producer_id: row.producer_id,
                            epoch: row.producer_epoch,
                            state: row.transaction_state.to_string(),
                            started_ms: row.transaction_start_time_ms,
                        }),
                        ErrorCode::TransactionalIdNotFound => None,
                        _ => continue,
                    };
                    answers.entry(row.transactional_id.to_string()).or_default().push(state);
                }
            }
        }
        answers.retain(|_, states| states.len() == 1);
        Ok(answers.into_iter().map(|(id, mut states)| (id, states.pop().flatten())).gather())
    }
}
