//! Injects the faults of `kontiki dev fault` into the produce and fetch calls of the native
//! protocol.

use std::io;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Service, body};
use crate::net::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::Api;
use crate::protocol::native::{
    FetchReply, FetchRequest, Frame, Kind, PartitionError, ProduceReply, ProduceRequest,
};
use crate::security::quota::OWN_CLIENT_ID;
use crate::server::faults::{Effect, INJECTED, Sighting, effect_on};
use crate::server::memory::Share;
use crate::server::memory::work::Reservation;
use crate::types::TopicId;

/// For a native produce or fetch call, returns the equivalent Kafka API and the topic of each
/// entry. `None` for other calls.
fn probe(frame: &Frame) -> Option<(Api, Vec<TopicId>)> {
    Some(match frame.kind {
        Kind::ClientProduce => (
            Api::Produce,
            body::<ProduceRequest>(frame).ok()?.entries.iter().map(|it| it.topic_id).collect(),
        ),
        Kind::ClientFetch => (
            Api::Fetch,
            body::<FetchRequest>(frame).ok()?.entries.iter().map(|it| it.topic_id).collect(),
        ),
        _ => return None,
    })
}

impl Service {
    /// Starts a call and applies the fault that the supervisor selects for it, if any. An error
    /// means that the connection must be closed.
    pub(super) async fn start_with_faults(
        self,
        frame: Frame,
        share: Share,
        calls: &mut JoinSet<()>,
    ) -> io::Result<()> {
        let Some((api, ids)) = probe(&frame) else {
            self.start(frame, share, calls);
            return Ok(());
        };
        let mut topics =
            Vec::from_iter(ids.iter().filter_map(|id| self.operations.topic_name_for_faults(*id)));
        topics.dedup();
        let sighting = Sighting {
            api: api.name().to_owned(),
            client_id: OWN_CLIENT_ID.to_owned(),
            topics,
            ..Sighting::default()
        };
        let (replies, mut held) = mpsc::channel(1);
        let diverted = Self { replies, ..self.clone() };
        match effect_on(&sighting).await {
            None | Some(Effect::Evict) => self.start(frame, share, calls),
            Some(Effect::Disconnect) => return Err(io::Error::other(INJECTED)),
            Some(Effect::LoseAck) => {
                diverted.start(frame, share, calls);
                held.recv().await;
                return Err(io::Error::other(INJECTED));
            }
            Some(Effect::Delay(delay)) => {
                diverted.start(frame, share, calls);
                calls.spawn(async move {
                    let Some(reply) = held.recv().await else { return };
                    sleep(delay).await;
                    _ = self.replies.send(reply).await;
                });
            }
            Some(Effect::Error(code)) => {
                let error = PartitionError::new(ErrorCode::from_code(code), INJECTED);
                let reply = match api {
                    Api::Produce => {
                        Reply::new(&ProduceReply { results: vec![Err(error); ids.len()] })
                    }
                    _ => Reply::new(&FetchReply { results: vec![Err(error); ids.len()] }),
                };
                self.answer(frame.kind, frame.request_id, Ok(reply), None, Reservation::default())
                    .await;
            }
        }
        Ok(())
    }
}
