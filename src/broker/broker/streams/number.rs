//! Identifies each of the replica streams between two brokers.

use serde::{Deserialize, Serialize};

use crate::metadata::demotion::schema;
use crate::protocol::envelope::{Error, Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind};

/// The most regular replica streams from one leader broker. Each can have an additional catch-up stream.
pub(in crate::broker) const STREAMS_MAX: u32 = 8;
pub(in crate::broker) const CONNECTIONS_MAX: usize = 2 * STREAMS_MAX as usize;
/// The request id in the header of a [`StreamNumber`] frame. Other frames on a replica stream use that field for a
/// partition's subscription slot or to mark a ping, so this value differs from all of those.
const REQUEST_ID: u64 = u64::MAX - 1;

/// Identifies one of the replica streams (replication connections) between two brokers. The follower sends it as the
/// first frame on every stream but [`StreamNumber::FIRST`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::broker) struct StreamNumber {
    pub(in crate::broker) index: u32,
    pub(in crate::broker) is_catch_up: bool,
}

impl Message for StreamNumber {
    const SCHEMA: Schema = schema("StreamNumber", 5);
}

impl StreamNumber {
    /// The first regular (not catch-up) replica stream.
    pub(in crate::broker) const FIRST: Self = Self::regular(0);

    pub(in crate::broker) const fn regular(index: u32) -> Self {
        Self { index, is_catch_up: false }
    }

    pub(super) fn to_frame(self) -> Option<Frame> {
        (self != Self::FIRST).then(|| Frame::new(Kind::Message, REQUEST_ID, &Sealed::new(&self)))
    }

    pub(super) fn from_frame(frame: &Frame) -> Result<Option<Self>, Error> {
        (frame.request_id == REQUEST_ID).then(|| Sealed::from_frame(frame)?.open()).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn a_stream_number_matches_its_golden_bytes() {
        Golden::new("stream-number").with::<StreamNumber>("StreamNumber").check();
    }
}
