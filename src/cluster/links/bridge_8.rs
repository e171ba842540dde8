//! Sends a link call in its version of format level 8 if the cluster refuses the newest, because a client knows no level.

use std::time::Duration;

use crate::Result;
use crate::broker::link::bridge_8::layouts::Layout;
use crate::broker::link::bridge_8::{AtLevel8, Bridged, LiveReply};
use crate::client::Admin;
use crate::protocol::ErrorCode;
use crate::service::envelope::ClientCall;

/// As [`super::ask_within`], at any level.
pub(super) async fn ask_within<C: Bridged + ClientCall<Reply = LiveReply<C>>>(
    admin: &Admin,
    call: &C,
    within: Duration,
) -> Result<LiveReply<C>> {
    match Box::pin(super::ask_within(admin, call, within)).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {}
        answer => return answer,
    }
    Box::pin(super::ask_within(admin, &AtLevel8(call.clone()), within)).await.map(Layout::read)
}
