//! Frames of our own protocol, from clients and from what claims to be a node.

#![no_main]

use kontiki_protocol::codec;
use kontiki_control::controller::ControllerCall;
use kontiki_protocol::protocol::native::{self, FRAME_HEADER_SIZE, FrameHeader};

const FRAME_SIZE_MAX: usize = 16 << 20;

fn read<T: serde::de::DeserializeOwned>(bytes: &[u8]) {
    let _ = codec::decode::<T>("a message", bytes, FRAME_SIZE_MAX as u64);
}

kontiki_fuzz::target!(64 << 20, |input| {
    let Some((header, body)) = input.split_first_chunk::<FRAME_HEADER_SIZE>() else { return };
    let _ = FrameHeader::decode(header, FRAME_SIZE_MAX);
    match header[0] % 8 {
        0 => read::<native::Hello>(body),
        1 => read::<ControllerCall>(body),
        2 => read::<native::FetchRequest>(body),
        3 => read::<native::ProduceRequest>(body),
        4 => read::<native::ListOffsetsRequest>(body),
        5 => read::<native::MetadataRequest>(body),
        6 => read::<native::DeleteRecordsRequest>(body),
        _ => read::<kontiki_control::metadata::MetadataBatch>(body),
    }
});
