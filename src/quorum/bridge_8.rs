//! The quorum's messages in the form of format level 8. Calls to the active controller are the payload of a
//! `DescribeQuorum` request there.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use serde::de::DeserializeOwned;

use super::raft::{Entry, Proposal};
use super::report::{Answered, Inquiry, describe_call};
use super::{Error, Inner, Transport};
use crate::codec::{self, Envelope};
use crate::controller::{ControllerCall, ControllerRequest, Refusal};
use crate::metadata::format::level_8;
use crate::net::{self, Reply};
use crate::protocol::RefusalReason;
use crate::protocol::envelope::{Form, Sealed};
use crate::protocol::native::{Frame, Kind, NodeHello, WireError};
use crate::types::HostPort;
use crate::types::tasks::timeout;

/// How long a call waits for this node to apply what the controller has.
const APPLY_MAX: Duration = Duration::from_secs(2);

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
    /// Checks here, on current metadata, what the controller checks from level 9 on: level 8 has no place for the
    /// authorization of a call. A revocation that is committed while the call is under way is missed.
    pub(super) async fn require_access_at_level_8(
        &self,
        call: &ControllerCall,
        within: Duration,
    ) -> Result<Result<(), Refusal>, Error> {
        if call.authorization.is_none() || self.identity.form() == Form::Current {
            return Ok(Ok(()));
        }
        let barrier = ControllerCall::new("", ControllerRequest::read_barrier());
        let index = self.submit(barrier, within).await?.ok().and_then(|reply| reply.index());
        let (index, mut images) = (index.ok_or(Error::NoController(within))?, self.images.clone());
        let current = async { images.wait_for(|it| it.index >= index).await.map(|it| it.clone()) };
        Ok(match timeout(within.min(APPLY_MAX), current).await {
            Ok(Ok(image)) => call.require_access(&image),
            _ => Err(RefusalReason::OutdatedAccess.into()),
        })
    }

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
