//! DescribeTransactions: where transactions are, as their coordinator knows it.

use super::dispatch::{Call, Reply};
use super::view;
use crate::coordinator::transaction::Transaction;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction, Text,
};

pub(super) async fn handle(
    call: Call,
    mut request: DescribeTransactionsRequest,
) -> Reply<DescribeTransactionsResponse> {
    view::name_once(&mut request.transactional_ids, |id| id.as_str());
    let mut response = DescribeTransactionsResponse::default();
    for id in request.transactional_ids {
        let found = call.service().describe_transaction(&call.context, &id).await;
        response.transaction_states.push(match found {
            Ok(transaction) => described(id, &transaction),
            Err(code) => DescribedTransaction {
                error_code: code.code(),
                transactional_id: id,
                ..Default::default()
            },
        });
    }
    response.into()
}

fn described(transactional_id: Text, transaction: &Transaction) -> DescribedTransaction {
    DescribedTransaction {
        error_code: ErrorCode::None.code(),
        transactional_id,
        transaction_state: transaction.state.name().into(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        topics: transaction.topics(),
    }
}
