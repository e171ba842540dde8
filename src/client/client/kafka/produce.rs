//! Merges the queued batches of several partitions into one Produce request, and splits its response.
//!
//! Apache Kafka serves the requests of a connection one at a time, so a request per batch would cost one replication
//! round trip per partition.
//!
//! Invariant: batches leave in queue order, and a request has at most one batch per partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::translate::body;
use crate::protocol::kafka::Encoded;
use crate::protocol::native::{
    Frame, Kind, ProduceEntry, ProduceReply, ProduceRequest, Produced, WireError,
};
use crate::types::TopicId;

/// The Java client's default `max.request.size`. A larger batch is sent alone.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The record batches that are merged into one Produce request.
#[derive(Debug)]
pub(super) struct Merged {
    acks: i16,
    timeout_ms: u32,
    bytes: usize,
    /// For each partition: its request entry, the id of the request that it came from, and its record batch.
    batches: BTreeMap<(TopicId, i32), (ProduceEntry, u64, Bytes)>,
}

impl Merged {
    pub(super) fn new(frame: &Frame) -> Result<Self, WireError> {
        let asked: ProduceRequest = body(frame)?;
        let bytes = frame.payload.len();
        match asked.entries[..] {
            [entry] if entry.size as usize == bytes && bytes > 0 => {
                let batch = (entry, frame.request_id, frame.payload.clone());
                let batches = [((entry.topic_id, entry.partition), batch)].into();
                Ok(Self { acks: asked.acks, timeout_ms: asked.timeout_ms, bytes, batches })
            }
            _ => Err(WireError::Failed("a produce call needs exactly one batch".to_owned())),
        }
    }

    /// Merges the produce frames that are already in `queue`. Returns the first frame that cannot be merged, which
    /// the caller must send next.
    pub(super) fn fill(&mut self, queue: &mut mpsc::Receiver<Frame>) -> Option<Frame> {
        loop {
            let frame = queue.try_recv().ok()?;
            match (frame.kind == Kind::ClientProduce).then(|| Self::new(&frame)) {
                Some(Ok(next)) if self.has_room(&next) => {
                    self.timeout_ms = self.timeout_ms.max(next.timeout_ms);
                    self.bytes += next.bytes;
                    self.batches.extend(next.batches);
                }
                _ => return Some(frame),
            }
        }
    }

    fn has_room(&self, next: &Self) -> bool {
        next.acks == self.acks
            && self.bytes + next.bytes <= REQUEST_BYTES_MAX
            && next.batches.keys().all(|partition| !self.batches.contains_key(partition))
    }

    /// Returns the merged request and, for each of its entries, the original request id and the record batch.
    pub(super) fn into_parts(self) -> (ProduceRequest, Vec<u64>, Vec<Bytes>) {
        let (entries, request_ids, batches) = self.batches.into_values().collect();
        let request = ProduceRequest { acks: self.acks, timeout_ms: self.timeout_ms, entries };
        (request, request_ids, batches)
    }
}

/// Serializes a length-prefixed request, inserting one of `batches` at each gap that the encoder
/// left for record data.
pub(super) fn framed_with(encoded: &Encoded, batches: &[Bytes]) -> Vec<u8> {
    assert_eq!(encoded.gaps.len(), batches.len(), "one batch per gap");
    let size = encoded.bytes.len() + batches.iter().map(Bytes::len).sum::<usize>();
    let mut framed = Vec::with_capacity(4 + size);
    framed.extend(u32::try_from(size).expect("frames are below 2 GiB").to_be_bytes());
    let mut copied = 0;
    for (gap, batch) in encoded.gaps.iter().zip(batches) {
        framed.extend_from_slice(&encoded.bytes[copied..gap.position]);
        framed.extend_from_slice(batch);
        copied = gap.position;
    }
    framed.extend_from_slice(&encoded.bytes[copied..]);
    framed
}

/// Splits the reply to a merged Produce request into one reply frame for each original request id.
pub(super) fn split_reply(merged: &Frame, request_ids: &[u64]) -> Vec<Frame> {
    let merged: ProduceReply = merged.body().expect("the translator encoded it");
    let reply = |(result, id): (_, &u64)| {
        Frame::new(Kind::ClientProduce, *id, &ProduceReply { results: vec![result] })
    };
    merged.results.into_iter().zip(request_ids).map(reply).collect()
}

/// Builds successful replies for `acks=0` requests, to which brokers send no response.
pub(super) fn unacknowledged(request_ids: &[u64]) -> Vec<Frame> {
    let sent = Produced { base_offset: -1, log_append_time_ms: -1, log_start_offset: -1 };
    let reply = ProduceReply { results: vec![Ok(sent)] };
    request_ids.iter().map(|id| Frame::new(Kind::ClientProduce, *id, &reply)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::kafka::Gap;

    fn frame(request_id: u64, partition: i32, acks: i16, size: u32) -> Frame {
        let entries = vec![ProduceEntry { topic_id: TopicId::ZERO, partition, size }];
        let request = ProduceRequest { acks, timeout_ms: 1, entries };
        Frame::with_payload(
            Kind::ClientProduce,
            request_id,
            &request,
            vec![0; size as usize].into(),
        )
    }

    #[test]
    fn merging_stops_at_the_first_frame_that_does_not_fit() {
        for misfit in [
            frame(3, 7, -1, 10),
            frame(3, 8, 1, 10),
            frame(3, 8, -1, 1 << 20),
            Frame::new(Kind::ClientMetadata, 3, &0_u8),
        ] {
            let (sender, mut queue) = mpsc::channel(3);
            for frame in [frame(2, 5, -1, 20), misfit, frame(4, 9, -1, 10)] {
                sender.try_send(frame).unwrap();
            }
            let mut merged = Merged::new(&frame(1, 7, -1, 10)).unwrap();
            assert_eq!(merged.fill(&mut queue).unwrap().request_id, 3);
            let (request, request_ids, batches) = merged.into_parts();
            let partitions: Vec<_> = request.entries.iter().map(|it| it.partition).collect();
            assert_eq!((partitions, request_ids), (vec![5, 7], vec![2, 1]));
            assert_eq!(batches.iter().map(Bytes::len).collect::<Vec<_>>(), [20, 10]);
        }
    }

    #[test]
    fn a_payload_of_the_wrong_size_is_refused() {
        let short = Frame { payload: Bytes::from_static(b"ab"), ..frame(1, 0, -1, 3) };
        assert!(Merged::new(&short).is_err());
    }

    #[test]
    fn batches_fill_the_gaps() {
        let gaps = vec![Gap { position: 1, size: 2 }, Gap { position: 2, size: 1 }];
        let encoded = Encoded { bytes: b"abc".to_vec(), gaps };
        assert_eq!(framed_with(&encoded, &["12".into(), "3".into()]), b"\0\0\0\x06a12b3c");
    }
}
