//! The quorum's messages in the form of format level 8. Calls to the active controller are the payload of a
//! `DescribeQuorum` request there.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use serde::de::DeserializeOwned;

use super::raft::{Entry, Proposal};
use super::report::{Answered, Inquiry, describe_call};
use super::{Inner, Transport};
use crate::codec::{self, Envelope};
use crate::metadata::format::level_8;
use crate::net::{self, Reply};
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{Frame, Kind, NodeHello, WireError};
use crate::types::HostPort;

pub(super) const INQUIRY: Envelope =
    Envelope { what: "quorum inquiry", magic: *b"KTqi", version: 1, size_max: 1 << 10 };
pub(super) const MEMBERS: Envelope =
    Envelope { what: "quorum report", magic: *b"KTqr", version: 1, size_max: 4 << 20 };

/// Makes an entry of a later level readable for release 0.4.0. A node that has missed the finalisation then reaches it in
/// the log, and exits with the remedy.
pub(super) fn write_entry(entry: &mut Entry) {
    if let EntryPayload::Normal(Proposal(batch)) = &mut entry.payload
        && let Cow::Owned(carried) = level_8::write::batch(batch)
    {
        *batch = Arc::new(carried);
    }
}

pub(super) async fn call_work<R: DeserializeOwned>(
    transport: &Transport,
    to: &HostPort,
    call: &Sealed,
    within: Duration,
) -> Result<R, net::Error> {
    let payload = codec::encode(call).into();
    transport.call(to, Kind::Controller, &describe_call(), payload, within).await
}

pub(super) async fn inquire(
    transport: &Transport,
    to: &HostPort,
    inquiry: Inquiry,
    within: Duration,
) -> Result<Answered, net::Error> {
    let (call, payload) = (describe_call(), INQUIRY.seal(&inquiry).into());
    let (reply, members) = transport.exchange(to, Kind::Controller, &call, payload, within).await?;
    Ok((reply, MEMBERS.open(&members)?))
}

impl Inner {
    pub(super) async fn on_carrier(
        &self,
        from: Option<NodeHello>,
        frame: &Frame,
    ) -> Result<Reply, WireError> {
        if let Ok(call) = Sealed::from_bytes(&frame.payload) {
            return self.on_work_call(from, &call);
        }
        let inquiry = INQUIRY.open(&frame.payload);
        let inquiry = inquiry.map_err(|error| WireError::Malformed(error.to_string()))?;
        let (reply, members) = self.on_inquiry(inquiry).await?;
        Ok(Reply { payload: MEMBERS.seal(&members).into(), ..Reply::new(&reply) })
    }
}
