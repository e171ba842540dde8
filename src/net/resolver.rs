//! Resolves host names, and falls back on the last good addresses while the resolver fails or hangs.
//!
//! Invariant: each name has at most one look-up in flight. It runs on a thread of its own, because a look-up cannot be
//! cancelled and would keep a runtime from shutting down.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout_at;

use crate::types::log::{info, warn};
use crate::types::{HostPort, time};

/// How long the result of a DNS look-up, successful or not, is cached. Short, so that a node's new
/// address is found soon.
const ANSWER_TTL: Duration = Duration::from_millis(500);
/// How long a connection waits for a DNS look-up if an earlier address is known. Shorter than the deadline of a
/// liveness probe between nodes.
const REFRESH_WAIT_MAX: Duration = Duration::from_millis(50);
/// A DNS look-up that takes longer than this is reported as a resolver outage.
const LOOKUP_SLOW: Duration = Duration::from_secs(2);

/// The error for a name without a known address.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct LookupFailed(String);

#[derive(Debug, Default)]
pub(super) struct Resolver {
    names: Mutex<HashMap<String, watch::Sender<Name>>>,
}

#[derive(Debug, Default)]
struct Name {
    last_good: Vec<SocketAddr>,
    /// When the look-up in flight started. `None` if there is none.
    asked_at: Option<Instant>,
    answered_at: Option<Instant>,
    /// The error of the latest look-up, or `None` if the name resolves.
    failure: Option<String>,
}

impl Resolver {
    /// Resolves `to`, falling back on the last good addresses if the look-up fails or is slow. Cancel safe.
    pub(super) async fn resolve(&self, to: &HostPort) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = to.host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, to.port)]);
        }
        let mut name = self.refresh(&to.host).subscribe();
        loop {
            let (asked_at, is_known) = {
                let name = name.borrow_and_update();
                (name.asked_at, !name.last_good.is_empty())
            };
            let Some(asked_at) = asked_at else { break };
            if is_known {
                let _ = timeout_at((asked_at + REFRESH_WAIT_MAX).into(), name.changed()).await;
                break;
            }
            if tokio::time::timeout(LOOKUP_SLOW, name.changed()).await.is_err() {
                self.refresh(&to.host);
            }
        }
        let name = name.borrow();
        let mut addresses = name.last_good.clone();
        addresses.iter_mut().for_each(|address| address.set_port(to.port));
        match &name.failure {
            Some(failure) if addresses.is_empty() => {
                Err(io::Error::other(LookupFailed(failure.clone())))
            }
            _ => Ok(addresses),
        }
    }

    /// Starts a DNS look-up of `host` without waiting for it, so that a later connection finds the result cached.
    pub(super) fn resolve_ahead(&self, host: &str) {
        if host.parse::<IpAddr>().is_err() {
            self.refresh(host);
        }
    }

    /// Starts a DNS look-up for `host` if the cached result has expired, and reports a look-up that hangs.
    fn refresh(&self, host: &str) -> watch::Sender<Name> {
        let shared = self.names.lock().entry(host.to_owned()).or_default().clone();
        let now = time::now();
        shared.send_if_modified(|name| {
            if let Some(asked_at) = name.asked_at {
                if now >= asked_at + LOOKUP_SLOW {
                    name.on_failure(host, format!("no answer within {LOOKUP_SLOW:?}"));
                }
            } else if name.answered_at.is_none_or(|at| now >= at + ANSWER_TTL) {
                name.asked_at = Some(now);
                if let Err(error) = spawn_lookup(host.to_owned(), shared.clone()) {
                    name.on_answer(host, Err(error));
                }
            }
            // Only an answer wakes the callers that wait.
            false
        });
        shared
    }
}

fn spawn_lookup(host: String, name: watch::Sender<Name>) -> io::Result<()> {
    let lookup = move || {
        let answer = (host.as_str(), 0).to_socket_addrs().map(Iterator::collect);
        name.send_modify(|name| name.on_answer(&host, answer));
    };
    std::thread::Builder::new().name("kontiki-resolve".to_owned()).spawn(lookup).map(drop)
}

impl Name {
    fn on_answer(&mut self, host: &str, answer: io::Result<Vec<SocketAddr>>) {
        (self.asked_at, self.answered_at) = (None, Some(time::now()));
        match answer {
            Ok(addresses) => {
                self.last_good = addresses;
                if self.failure.take().is_some() {
                    info!(host, "host name resolves again");
                }
            }
            Err(error) => self.on_failure(host, error.to_string()),
        }
    }

    fn on_failure(&mut self, host: &str, error: String) {
        if self.failure.is_none() {
            match self.last_good.first().map(SocketAddr::ip) {
                Some(address) => {
                    warn!(host, error, %address, "cannot resolve host name; using its last address");
                }
                None => warn!(host, error, "cannot resolve host name; retrying"),
            }
        }
        self.failure = Some(error);
    }
}
