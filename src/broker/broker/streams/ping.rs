//! The ping with which a follower checks that its replica stream (its replication connection to a leader) still
//! delivers data. The ping concerns the whole stream, not one partition.

use serde::{Deserialize, Serialize};

use super::outbox::Outbox;
use crate::metadata::demotion::schema;
use crate::protocol::envelope::{Error, Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind};

/// The request id of a ping frame. Other frames on a replica stream carry the 32-bit number of a partition subscription
/// there, so this id cannot collide with them.
const REQUEST_ID: u64 = u64::MAX;
/// The payload of a padded ping reply. It is larger than a jumbo frame, to detect a path that drops large packets.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];

/// A follower's liveness check on a replica stream. The leader echoes it, with padding if requested.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ping {
    pub(super) wants_padding: bool,
}

impl Message for Ping {
    const SCHEMA: Schema = schema("Ping", 4);
}

impl Ping {
    pub(super) fn to_frame(&self) -> Frame {
        Frame::new(Kind::Message, REQUEST_ID, &Sealed::new(self))
    }

    pub(super) fn is_in(frame: &Frame) -> bool {
        frame.request_id == REQUEST_ID && Sealed::is_in(frame)
    }

    pub(super) fn answer(frame: &Frame, outbox: &Outbox) -> Result<(), Error> {
        let ping: Self = Sealed::from_frame(frame)?.open()?;
        let padding: &'static [u8] = if ping.wants_padding { &PADDING } else { &[] };
        outbox.post(
            u32::MAX,
            Some(Self::SCHEMA.number),
            Frame { payload: padding.into(), ..ping.to_frame() },
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn a_ping_matches_its_golden_bytes() {
        Golden::new("stream-ping").with::<Ping>("Ping").check();
    }
}
