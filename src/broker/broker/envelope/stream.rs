//! Versioned control messages on a replica stream: *pushes* from leader to follower.
//!
//! A message belongs to one subscription (a follower's replication of one partition). The subscription's number on the
//! stream, its *slot*, is the frame's request id. A message describes a state, and is not acknowledged: it replaces an
//! unsent message of its kind and slot, and is lost when the subscription ends or the leader has not accepted it yet.
//! So a sender repeats it for each new subscription. A push arrives before the batches that are read after it was
//! queued, and may overtake earlier ones.
//!
//! Only the sender checks that the cluster's format level allows a message. The receiver's metadata may be behind, and
//! the sender would not retry.
//!
//! Invariant: an unreadable envelope is answered with an error frame, and the stream goes on.

use crate::broker::partition::{
    CopyAgain, LeaderBase, LiveProducers, LogStart, NextStep, Partition, Tiered, UploadAgain,
};
use crate::broker::streams::outbox::Outbox;
use crate::controller::Refusal;
use crate::net::Limits;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Error, Message, Registry, Schema, Sealed};
use crate::protocol::native::{FRAME_HEADER_SIZE, Frame, Kind, WireError};
use crate::types::log::warn;

/// The handlers of all leader-to-follower messages (pushes), one for each version of a push.
const PUSHES: Registry<PushHandler> = Registry::new(&[
    push::<LogStart>(),
    push::<LiveProducers>(),
    push::<Tiered>(),
    push::<LeaderBase>(),
    push::<UploadAgain>(),
    push::<CopyAgain>(),
    #[cfg(test)]
    push::<super::envelope_test::AskLogEnd>(),
]);

/// A message from the leader of a partition to a follower, sent on the replica stream.
pub(in crate::broker) trait Push: Message {
    /// Handles the message in the follower's replica stream task. `Err` ends the follower's subscription to the
    /// partition and says when to subscribe again.
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep>;
}

type PushHandler = fn(&Sealed, &Partition, u32) -> Result<Result<(), NextStep>, Error>;

const fn push<P: Push>() -> (Schema, PushHandler) {
    (P::SCHEMA, |sealed, partition, slot| Ok(sealed.open::<P>()?.apply(partition, slot)))
}

pub(in crate::broker) fn post(outbox: &Outbox, slot: u32, sealed: &Sealed) -> Result<(), Refusal> {
    let frame = Frame::new(Kind::Message, slot.into(), sealed);
    let size = FRAME_HEADER_SIZE + frame.body.len();
    // The receiver would close the stream of all partitions.
    if size > Limits::DEFAULT.frame_size_max {
        let message = format!("a message of {size} bytes does not fit into a frame");
        return Err(Refusal::new(ErrorCode::MessageTooLarge, message));
    }
    outbox.post(slot, Some(sealed.number()), frame);
    Ok(())
}

/// Hooks for the simulator, which delivers the messages of a replica stream itself.
#[cfg(feature = "simulation")]
impl Partition {
    /// Takes the leader-to-follower messages (pushes) queued in a leader's `outbox`. Each frame's request id is the
    /// number (slot) of the follower's partition subscription that it belongs to.
    pub fn take_simulated_pushes(outbox: &Outbox) -> Vec<Frame> {
        outbox.take_posted()
    }

    /// Applies a push from [`Self::take_simulated_pushes`] on the follower.
    pub fn on_simulated_push(&self, frame: &Frame, slot: u32) -> NextStep {
        on_push(frame, slot, self, &Outbox::default())
    }
}

/// Returns the number (slot) of the partition subscription that a replica stream frame belongs to, if the frame holds a
/// versioned control message or an error reply. `None` for any other frame.
pub(in crate::broker) fn slot_of(frame: &Frame) -> Option<u32> {
    let is_ours = Sealed::is_in(frame) || frame.kind == Kind::Error;
    u32::try_from(frame.request_id).ok().filter(|_| is_ours)
}

/// On the follower, handles a control message or error reply that the leader sent on the replica stream. An error
/// reply is queued in `outbox`.
pub(in crate::broker) fn on_push(
    frame: &Frame,
    slot: u32,
    partition: &Partition,
    outbox: &Outbox,
) -> NextStep {
    let mut next = NextStep::Ignore;
    receive(frame, slot, partition, outbox, |sealed| {
        if let Err(step) = (PUSHES.handler_of(sealed)?.1)(sealed, partition, slot)? {
            next = step;
        }
        Ok(())
    });
    next
}

/// On the leader, handles a follower's error reply. A follower has no control messages, so any is refused as unknown.
pub(in crate::broker) fn on_reply(
    frame: &Frame,
    slot: u32,
    partition: &Partition,
    outbox: &Outbox,
) {
    receive(frame, slot, partition, outbox, |sealed| {
        Err(Error::UnknownKind(sealed.number()).into())
    });
}

fn receive(
    frame: &Frame,
    slot: u32,
    partition: &Partition,
    outbox: &Outbox,
    handle: impl FnOnce(&Sealed) -> Result<(), Refusal>,
) {
    let partition = partition.name();
    if frame.kind == Kind::Error {
        let error =
            frame.body::<WireError>().map_or_else(|error| error.to_string(), |it| it.to_string());
        warn!(%partition, error, "the other replica refused a replica stream message");
        return;
    }
    let handled = Sealed::from_frame(frame).map_err(Refusal::from).and_then(|it| handle(&it));
    if let Err(Refusal { message: error, .. }) = handled {
        warn!(%partition, error, "cannot handle a replica stream message");
        let reply = Frame::new(Kind::Error, slot.into(), &WireError::Failed(error));
        outbox.post(slot, None, reply);
    }
}
