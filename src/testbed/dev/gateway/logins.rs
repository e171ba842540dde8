//! Asks a node for the permissions of the gateway's callers.
//!
//! The latest answers are cached, so that a caller who has killed every node can start one again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::header::{AUTHORIZATION, HeaderMap};
use hyper::{Method, StatusCode, Uri};
use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use tokio::time::timeout;

use super::Answer;
use super::upstream::{self, Upstream};
use crate::admin::console;
use crate::service::identity::Identity;

const REMEMBERED_MAX: usize = 32;
/// The timeout of a permission check, because a node without a quorum may block while it waits for
/// its ACLs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The cached identities of callers, keyed by the digest of their `Authorization` headers, oldest
/// first.
#[derive(Default)]
pub(super) struct Logins(Mutex<VecDeque<(Vec<u8>, Identity)>>);

impl Logins {
    /// Returns the caller's identity from a node, or from the cache if no node answers. `Err` is
    /// the response to send to the caller.
    pub(super) async fn identify(
        &self,
        upstream: &Upstream,
        headers: &HeaderMap,
    ) -> Result<Identity, Box<Answer>> {
        let key = digest(headers);
        let uri = Uri::from_static("/v1/whoami");
        let request = upstream::relayed(&Method::GET, &uri, headers, Bytes::new());
        let answer = timeout(CHECK_TIMEOUT, upstream.send_to_any(&request)).await;
        let Some(answer) = answer.ok().filter(|it| !it.status().is_server_error()) else {
            let remembered = self.0.lock().iter().find(|it| it.0 == key).map(|it| it.1.clone());
            return remembered.ok_or_else(unchecked);
        };
        if answer.status() != StatusCode::OK {
            return Err(Box::new(answer));
        }
        let Ok(body) = answer.into_body().collect().await;
        let identity: Identity =
            serde_json::from_slice(&body.to_bytes()).map_err(|_| unchecked())?;
        let mut remembered = self.0.lock();
        remembered.retain(|it| it.0 != key);
        if remembered.len() == REMEMBERED_MAX {
            remembered.pop_front();
        }
        remembered.push_back((key, identity.clone()));
        Ok(identity)
    }

    /// Removes the cached identity for credentials that a node has rejected.
    pub(super) fn forget(&self, headers: &HeaderMap) {
        let key = digest(headers);
        self.0.lock().retain(|it| it.0 != key);
    }
}

fn digest(headers: &HeaderMap) -> Vec<u8> {
    let mut context = Context::new(&SHA256);
    for value in headers.get_all(AUTHORIZATION) {
        context.update(value.as_bytes());
        context.update(b"\n");
    }
    context.finish().as_ref().to_vec()
}

fn unchecked() -> Box<Answer> {
    let detail = "no node can check the login; start one with `kontiki dev start ID`";
    Box::new(console::problem(StatusCode::SERVICE_UNAVAILABLE, detail))
}
