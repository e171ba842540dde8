//! The calls whose replies hold a link's notes, in the versions of format level 8. A note is only a sentence there.
//!
//! A caller uses the older version if the newest is refused. That also covers a broker that has not applied the
//! finalisation yet, and a source cluster that is at another level than its link's cluster.

#[cfg(test)]
mod bridge_8_test;
pub mod layouts;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::layouts::Layout;
use super::inspect::InspectSource;
use super::status::ReportLink;
use super::sync::AwaitSync;
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::NodeId;

/// A call whose version of level 8 differs only in its reply.
pub trait Bridged: Message + Clone + Sync {
    const AT_LEVEL_8: Schema;
    type OldReply: Layout;
}

/// The newest reply to call `C`.
pub type LiveReply<C> = <<C as Bridged>::OldReply as Layout>::Live;

impl Bridged for ReportLink {
    const AT_LEVEL_8: Schema = Schema { version: 1, level: 6, ..Self::SCHEMA };
    type OldReply = layouts::BrokerReport;
}

impl Bridged for AwaitSync {
    const AT_LEVEL_8: Schema = Schema { version: 1, level: 6, ..Self::SCHEMA };
    type OldReply = Option<layouts::SyncStatus>;
}

impl Bridged for InspectSource {
    const AT_LEVEL_8: Schema = Schema { version: 2, level: 7, ..Self::SCHEMA };
    type OldReply = (layouts::Inspection, Vec<usize>);
}

/// Call `C` in its version of level 8.
#[derive(Serialize, Deserialize)]
pub struct AtLevel8<C>(pub C);

impl<C: Bridged> Message for AtLevel8<C> {
    const SCHEMA: Schema = C::AT_LEVEL_8;
}

impl<C: Bridged + PeerCall<Reply = LiveReply<C>>> PeerCall for AtLevel8<C> {
    type Reply = C::OldReply;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        self.0.serve(broker).await.map(Layout::write)
    }
}

impl Broker {
    /// As [`Broker::ask_broker`], at any level. Below level 9, the newest version is refused before it is sent.
    pub(super) async fn ask_bridged<C: Bridged + PeerCall<Reply = LiveReply<C>>>(
        &self,
        node_id: NodeId,
        call: C,
        within: Duration,
    ) -> Result<LiveReply<C>, Refusal> {
        match self.ask_broker(node_id, call.clone(), within).await {
            Err(refusal) if refusal.code == ErrorCode::UnsupportedVersion => {}
            answer => return answer,
        }
        self.ask_broker(node_id, AtLevel8(call), within).await.map(Layout::read)
    }
}
