//! Serves a connection on a SASL listener until it has authenticated.
//!
//! Frames are read one at a time and never ahead, so requests that follow the login are still in the socket afterwards.
//!
//! Invariant: an unauthenticated connection uses none of the shared request memory, and reaches no handler except that
//! of ApiVersions.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::Front;
use super::connection::{Answer, Ended, Service, Started};
use super::dispatch::Dispatcher;
use super::output::Output;
use super::session::{Session, api_of};
use crate::net::Stream;
use crate::protocol::kafka::Api;
use crate::service::RequestContext;
use crate::types::metrics::shortened;

/// The number of ApiVersions requests allowed before the login. Clients repeat the request to find a supported version.
const API_VERSIONS_MAX: usize = 8;

/// Runs the SASL login and returns the context of the authenticated connection. `first` holds the bytes already read:
/// the length prefix of the first frame, and possibly part of that frame.
pub(super) async fn log_in(
    stream: &mut Stream,
    first: &[u8],
    session: &mut Session,
    anonymous: &RequestContext,
    front: &Arc<Front>,
) -> Result<RequestContext, Ended> {
    let deadline = session.authenticator.limits().deadline;
    let mut client_id = None;
    let result =
        timeout(deadline, exchange(stream, first, session, anonymous, front, &mut client_id)).await;
    let result = result.unwrap_or_else(|_| {
        let ms = deadline.as_millis();
        Err(abort(session, format!("no login within sasl.server.login.timeout.ms={ms}")))
    });
    // A client that leaves has not failed: librdkafka closes its bootstrap connections during their logins.
    if let (Err(Ended::Refused(_)), Some(service)) = (&result, &front.service) {
        service.count_failed_login(anonymous, &client_id.unwrap_or_default());
    }
    result
}

async fn exchange(
    stream: &mut Stream,
    mut first: &[u8],
    session: &mut Session,
    anonymous: &RequestContext,
    front: &Arc<Front>,
    client_id: &mut Option<String>,
) -> Result<RequestContext, Ended> {
    let limits = session.authenticator.limits();
    let (mut output, limit) = (Output::new(limits.deadline), limits.message_size_max);
    let (mut size, mut versions_left) = (first.read_u32().await? as usize, API_VERSIONS_MAX);
    loop {
        if size > limit {
            let reason =
                format!("a request of {size} bytes is over sasl.server.max.receive.size={limit}");
            return Err(abort(session, reason));
        }
        let share = front.login_memory.take(size).await;
        let mut frame = BytesMut::zeroed(size);
        AsyncReadExt::chain(&mut first, &mut *stream).read_exact(&mut frame).await?;
        // Later frames may have no header, and hold a password.
        if let Some((_, id)) = super::gate::peek_header(&frame)
            .filter(|_| session.is_idle() && api_of(&frame).is_some())
        {
            *client_id = Some(shortened(&String::from_utf8_lossy(id)).to_owned());
        }
        let asks_versions = session.is_idle() && api_of(&frame) == Some(Api::ApiVersions);
        let answer = if asks_versions && versions_left > 0 {
            versions_left -= 1;
            match Dispatcher::new(front.clone(), anonymous.clone()).start(frame) {
                Started::Alone(work) => work.await,
                _ => return Err(abort(session, "malformed ApiVersions".to_owned())),
            }
        } else {
            session.answer(frame).await
        };
        drop(share);
        let (response, end) = match answer {
            Answer::Response(response)
            | Answer::Outdated(response)
            | Answer::NoCoordinator(response) => (Some(response), None),
            Answer::Last(response, reason) => (Some(response), Some(reason.to_owned())),
            Answer::Close(reason) => (None, Some(reason)),
            Answer::Silence | Answer::Later(_) => (None, None),
        };
        if let Some(response) = response {
            output.push(stream, response).await?;
            output.flush(stream).await?;
        }
        if let Some(reason) = end {
            return Err(Ended::Refused(reason));
        }
        if let Some(identity) = &session.identity {
            return Ok(RequestContext::of_login(
                identity,
                anonymous.listener().clone(),
                anonymous.address(),
            ));
        }
        size = stream.read_u32().await? as usize;
    }
}

fn abort(session: &Session, reason: String) -> Ended {
    session.authenticator.record_abort(session.from, &reason);
    Ended::Refused(reason)
}
