//! The simulator's network under [`super::Peers`]: calls and replica streams go through it instead of sockets.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::io::DuplexStream;

use super::{
    BoxFuture, Error, FrameReader, FrameWriter, Identity, Limits, ProbeOutcome, Reply, Stream,
};
use crate::protocol::native::{Frame, HelloReply};
use crate::types::{HostPort, tasks};

/// An opened replica stream: this end's reader and writer, and the other end's hello reply.
pub type Opened = (FrameReader, FrameWriter, HelloReply);

/// The simulated network that carries calls and replica streams between brokers.
pub trait Network: Send + Sync {
    /// Delivers a call and returns its reply. The future may never complete, so the caller applies a deadline.
    fn call(
        &self,
        from: Arc<Identity>,
        to: HostPort,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, Error>>;

    /// Asks who is at `to`, on a connection of its own.
    fn probe(&self, from: Arc<Identity>, to: HostPort) -> BoxFuture<'static, ProbeOutcome>;

    /// Opens a replica stream.
    fn open(&self, from: Arc<Identity>, to: HostPort) -> BoxFuture<'static, Result<Opened, Error>>;
}

thread_local! {
    static NETWORK: RefCell<Option<Arc<dyn Network>>> = const { RefCell::new(None) };
}

/// Sets the simulated network of all nodes on this thread.
pub fn install(network: Option<Arc<dyn Network>>) {
    NETWORK.set(network);
}

pub(super) fn installed() -> Option<Arc<dyn Network>> {
    NETWORK.with_borrow(Clone::clone)
}

/// Builds one end of a simulated connection from two in-memory pipes, one for each direction.
pub fn frames(read: DuplexStream, write: DuplexStream) -> (FrameReader, FrameWriter) {
    let reader = FrameReader::new(Stream::Memory(read), Limits::DEFAULT.frame_size_max);
    (reader, FrameWriter { socket: Stream::Memory(write) })
}

pub(super) async fn call<R: DeserializeOwned>(
    network: Arc<dyn Network>,
    from: Arc<Identity>,
    to: &HostPort,
    frame: Frame,
    within: Duration,
) -> Result<(R, Bytes), Error> {
    let kind = frame.kind;
    let called = tasks::timeout(within, network.call(from, to.clone(), frame));
    let reply = called.await.map_err(|_| Error::Timeout(within))??;
    let frame = Frame { kind, request_id: 0, body: reply.body.into(), payload: reply.payload };
    Ok((frame.body()?, frame.payload))
}
