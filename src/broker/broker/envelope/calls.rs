//! Broker-to-broker calls sent in versioned envelopes. A call is answered with `Result<Reply, Refusal>`.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::broker::Broker;
use crate::broker::link::bridge_8::AtLevel8;
use crate::broker::link::status::ReportLink;
use crate::broker::link::sync::{AwaitSync, CopyOffsets, EditOffsets, ListOffsetsIn};
use crate::broker::metrics::traffic::ReadTraffic;
use crate::broker::schemas::freshness::ConfirmSchemasLeader;
use crate::broker::schemas::peer_calls::{AwaitSchemas, FindSchemasEnd, ReadSchemas, WriteSchemas};
use crate::broker::transactions::{Enlist, FindOwners};
use crate::broker::usage::backlog::MeasureBacklogs;
use crate::controller::Refusal;
use crate::controller::formats::require_level;
use crate::net::{self, BoxFuture, Reply};
use crate::protocol::envelope::{Message, Registry, Schema, Sealed};
use crate::protocol::native::{Frame, Kind};
use crate::types::NodeId;

/// The handlers of all broker-to-broker calls, one for each version of a call.
const CALLS: Registry<Handler> = Registry::new(&[
    call::<ReadTraffic>(),
    call::<AtLevel8<ReportLink>>(),
    call::<ReportLink>(),
    call::<CopyOffsets>(),
    call::<ListOffsetsIn>(),
    call::<EditOffsets>(),
    call::<AtLevel8<AwaitSync>>(),
    call::<AwaitSync>(),
    call::<FindOwners>(),
    call::<Enlist>(),
    call::<FindSchemasEnd>(),
    call::<ReadSchemas>(),
    call::<WriteSchemas>(),
    call::<AwaitSchemas>(),
    call::<ConfirmSchemasLeader>(),
    call::<MeasureBacklogs>(),
    #[cfg(test)]
    call::<super::envelope_test::AskNodeId>(),
    #[cfg(test)]
    call::<crate::protocol::envelope::testing::Unfinalized>(),
]);

pub(in crate::broker) trait PeerCall: Message {
    /// The reply to the call. Its layout must not change within a version of the call.
    type Reply: Serialize + DeserializeOwned;

    /// Handles the call on the receiving broker's data runtime.
    fn serve(self, broker: &Broker) -> impl Future<Output = Result<Self::Reply, Refusal>> + Send;
}

type Handler = for<'a> fn(&'a Broker, Sealed) -> BoxFuture<'a, Result<Reply, Refusal>>;

const fn call<C: PeerCall>() -> (Schema, Handler) {
    (C::SCHEMA, |broker, sealed| {
        Box::pin(async move {
            let call: C = sealed.open()?;
            Ok(Reply::new(&call.serve(broker).await))
        })
    })
}

impl Broker {
    /// Sends `call` to broker `node_id` and waits for the reply. Sends nothing before the call's format level is
    /// finalised. The other broker refuses the call until it has applied that level too.
    pub(in crate::broker) async fn ask_peer<C: PeerCall>(
        &self,
        node_id: NodeId,
        call: &C,
        within: Duration,
    ) -> Result<Result<C::Reply, Refusal>, net::Error> {
        if let Err(refusal) = require_level(&self.image(), C::SCHEMA.level) {
            return Ok(Err(refusal));
        }
        Ok(self.call_peer(node_id, Kind::Message, &Sealed::new(call), within).await?.0)
    }

    pub(in crate::broker) async fn on_enveloped_call(self: Arc<Self>, frame: Frame) -> Reply {
        let served = async {
            let sealed = Sealed::from_frame(&frame)?;
            let (schema, serve) = CALLS.handler_of(&sealed)?;
            require_level(&self.image(), schema.level)?;
            serve(&self, sealed).await
        };
        served.await.unwrap_or_else(|refusal| Reply::new(&Err::<(), _>(refusal)))
    }
}
