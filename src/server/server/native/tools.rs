//! What the tools for operators ask: to import batches with their offsets, and to see one replica.

use bytes::{Bytes, BytesMut};

use super::Service;
use crate::net::Reply;
use crate::protocol::native::{
    Frame, ImportReply, ImportRequest, ReadReplicaReply, ReadReplicaRequest,
};

pub(super) async fn import(service: &Service, frame: &Frame, request: ImportRequest) -> Reply {
    // The broker writes the leader epoch into the batches.
    let batches = BytesMut::from(&frame.payload[..]);
    let result = service.operations.import(&service.context, request, batches).await;
    Reply::new(&ImportReply { result })
}

pub(super) fn read_replica(service: &Service, request: ReadReplicaRequest) -> Reply {
    let read = service.operations.read_replica(&service.context, &request, service.fetch_size_max);
    let (result, payload) = match read {
        Ok((range, bytes)) if request.with_bytes => (Ok(range), bytes.into()),
        read => (read.map(|(range, _)| range), Bytes::new()),
    };
    Reply { payload, ..Reply::new(&ReadReplicaReply { result }) }
}
