//! Serves the calls on one connection from another node, each in its own task.
//!
//! Brokers send transaction calls on a connection that carries neither Raft traffic nor heartbeats. At the first such
//! call, the connection moves to the data runtime (the Tokio runtime that serves produce and fetch), which saves two
//! thread wake-ups per call.

use std::future::pending;
use std::io;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use super::{FrameReader, FrameWriter, Identity, Limits, PeerService, Reply, rehome};
use crate::protocol::native::{Frame, Kind, NodeHello, WhoAmIReply};
use crate::types::tasks::boxed;

const TRANSACTION_CALLS: &[Kind] = &[Kind::Enlist, Kind::WriteMarkers];

pub(super) struct Calls {
    identity: Arc<Identity>,
    service: Arc<dyn PeerService>,
    from: Option<NodeHello>,
    in_flight: Arc<Semaphore>,
    /// The queue of reply frames to write. Sending `None` pauses the writer between two frames.
    replies: mpsc::Sender<Option<Frame>>,
    to_write: mpsc::Receiver<Option<Frame>>,
}

enum Stop {
    Closed,
    Paused,
}

impl Calls {
    pub(super) fn new(
        identity: Arc<Identity>,
        service: Arc<dyn PeerService>,
        from: Option<NodeHello>,
        limits: Limits,
    ) -> Self {
        let in_flight = Arc::new(Semaphore::new(limits.calls_max));
        let (replies, to_write) = mpsc::channel(limits.calls_max);
        Self { identity, service, from, in_flight, replies, to_write }
    }

    /// Serves calls until the connection ends. Dropping the future closes the connection, even after the connection
    /// has moved to the `data` runtime.
    pub(super) async fn serve(
        mut self,
        mut reader: FrameReader,
        mut writer: FrameWriter,
        data: Option<&Handle>,
    ) -> io::Result<()> {
        let pause_at = if data.is_some() { TRANSACTION_CALLS } else { &[] };
        let stop = self.serve_until(pause_at, &mut reader, &mut writer).await?;
        let (Stop::Paused, Some(data)) = (stop, data) else { return Ok(()) };
        let rest = boxed(async move {
            let (mut reader, mut writer) = rehome(reader, writer)?;
            self.serve_until(&[], &mut reader, &mut writer).await.map(|_| ())
        });
        let mut moved = JoinSet::new();
        moved.spawn_on(rest, data);
        moved.join_next().await.expect("one task was spawned").map_err(io::Error::other)?
    }

    /// Serves calls until the connection closes or a call of a kind in `pause_at` arrives. That call is left unread,
    /// and replies to earlier calls are either written or left in the queue.
    async fn serve_until(
        &mut self,
        pause_at: &[Kind],
        reader: &mut FrameReader,
        writer: &mut FrameWriter,
    ) -> io::Result<Stop> {
        let Self { identity, service, from, in_flight, replies, to_write } = self;
        let write = async move {
            while let Some(Some(frame)) = to_write.recv().await {
                writer.write_frame(&frame).await?;
            }
            io::Result::Ok(Stop::Paused)
        };
        // A send fails only when the connection is gone, and with it the caller.
        let read = async move {
            while let Some(header) = reader.read_header().await? {
                let (kind, request_id) = (header.kind, header.request_id);
                if pause_at.contains(&kind) {
                    let _ = replies.send(None).await;
                    pending::<()>().await;
                }
                let Some(frame) = reader.read_frame().await? else { break };
                let permit = in_flight.clone().acquire_owned().await.expect("never closed");
                if kind == Kind::WhoAmI {
                    let body = WhoAmIReply {
                        node_id: identity.node_id,
                        incarnation: identity.incarnation,
                    };
                    let _ = replies.send(Some(Frame::new(kind, request_id, &body))).await;
                    continue;
                }
                let (answer, replies) = (service.clone().on_call(*from, frame), replies.clone());
                tokio::spawn(boxed(async move {
                    let frame = match answer.await {
                        Ok(Reply { body, payload }) => {
                            Frame { kind, request_id, body: body.into(), payload }
                        }
                        Err(error) => Frame::new(Kind::Error, request_id, &error),
                    };
                    let _ = replies.send(Some(frame)).await;
                    drop(permit);
                }));
            }
            io::Result::Ok(Stop::Closed)
        };
        tokio::select! {
            stop = read => stop,
            stop = write => stop,
        }
    }
}
