//! Counts requests by client, and reports clients, the use of topics, the backlog of groups and the growth of disks.
//! `cluster::usage` combines the reports of all brokers.

pub mod bridge_8;
pub mod calls;
pub mod clients;
pub mod lag;

use std::sync::Arc;

use super::{BrokerService, RequestContext};
use crate::broker::usage::{Caller, Client};
use crate::broker::{FetchPartition, FetchedSlice};
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;

/// The principal under which failed logins are listed. The name that a client tried may be a mistyped password.
const NOT_LOGGED_IN: &str = "(no login)";

impl BrokerService {
    /// Returns `context` with a handle that counts its requests. `software` defaults to what the client said in ApiVersions.
    pub(crate) fn count_client(
        &self,
        context: &RequestContext,
        client_id: &str,
        software: Option<(&str, &str)>,
    ) -> RequestContext {
        let client = self.open_client(context, context.principal().as_str(), client_id, software);
        // A connection can change its client id.
        if context.client().is_none() {
            client.on_connected();
        }
        context.clone().counted_by(client)
    }

    pub(crate) fn count_failed_login(&self, context: &RequestContext, client_id: &str) {
        let client = self.open_client(context, NOT_LOGGED_IN, client_id, None);
        client.on_connected();
        client.on_error("login", None, ErrorCode::SaslAuthenticationFailed);
    }

    fn open_client(
        &self,
        context: &RequestContext,
        principal: &str,
        client_id: &str,
        software: Option<(&str, &str)>,
    ) -> Client {
        let told = context.socket().and_then(|it| it.software.get()).map(|it| (&*it.0, &*it.1));
        let (address, listener) = (context.address(), context.listener().as_str());
        self.broker.clients().open(&Caller {
            principal,
            client_id,
            address,
            listener,
            software: software.or(told),
        })
    }
}

#[inline]
pub(super) fn count_fetch(
    client: Option<&Arc<Client>>,
    entries: &[FetchPartition],
    results: &[Result<FetchedSlice, PartitionError>],
) {
    let Some(mut reads) = client.map(|it| it.reads()) else { return };
    for (entry, result) in entries.iter().zip(results) {
        match result.as_ref().map_err(|it| it.code) {
            Ok(fetched) => reads.add(entry.partition.topic_id, fetched.slice.size as u64),
            // A consumer that gets these errors still depends on the topic.
            Err(ErrorCode::OffsetOutOfRange | ErrorCode::KafkaStorageError) => {
                reads.add(entry.partition.topic_id, 0)
            }
            Err(_) => {}
        }
    }
}
