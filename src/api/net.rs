//! Networking: TCP and TLS streams, native protocol frames on those streams, and request/response
//! calls.

internals!(kontiki_net);
#[doc(inline)]
pub use kontiki_net::{
    BoxFuture, Dialect, Error, FrameReader, FrameWriter, Identity, Limits, Line, PeerService,
    Peers, PendingReply, ProbeOutcome, Reply, accept_hello, end_when_silent, rehome, serve_peers,
    split,
};
