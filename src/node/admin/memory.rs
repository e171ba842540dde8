//! Limits the memory of admin HTTP requests to the admin listener's share of `requests.memory.bytes`.
//! Probes, metrics and the console's files never wait for memory.

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Response, StatusCode};
use tokio::sync::watch;
use tokio::time::timeout;

use super::body::BODY_SIZE_MAX;
use super::problem::Problem;
use crate::net::pool::{self, Grant, Pool};
use crate::service::Service;
use crate::types::settings::keys::REQUESTS_MEMORY;

const POOL_SIZE_MIN: usize = 16 << 20;
/// Request and response bodies up to this size need no reservation: the connection limit bounds their total.
const FREE_SIZE: usize = 64 << 10;
/// The bytes reserved to build a response that describes the cluster: this minimum, plus `ROW_SIZE` for each topic and
/// partition of the cluster.
const VIEW_SIZE_MIN: usize = 512 << 10;
const ROW_SIZE: usize = 512;
/// Fixed reservations for requests on groups and on records, whose real size is unknown until they are read.
const GROUPS_SIZE: usize = 8 << 20;
const RECORDS_SIZE: usize = 4 << 20;
/// The longest wait for a memory reservation. It leaves the request time to run before its own timeout.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// Tells a connection the memory grant and size of the response that it is writing. The weak reference expires once
/// the response has been written.
pub(super) type Unsent = Arc<watch::Sender<(Weak<Grant>, usize)>>;

/// The memory pools of the admin port. A request reserves memory for its body from `bodies` first, then memory for its
/// work from one of the other pools.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    bodies: Arc<Pool>,
    views: Arc<Pool>,
    /// The memory pool for HTTP requests that read or write records. It is separate from the pool for cluster
    /// descriptions (`views`), because a read may wait for new records.
    records: Arc<Pool>,
}

struct Funded {
    bytes: Bytes,
    _grant: Arc<Grant>,
}

impl AsRef<[u8]> for Funded {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Default for Memory {
    fn default() -> Self {
        Self::new(256 << 20)
    }
}

impl Memory {
    pub(crate) fn new(bytes: usize) -> Self {
        let pool = || Pool::new((bytes / 3).max(POOL_SIZE_MIN));
        Self { bodies: pool(), views: pool(), records: pool() }
    }

    /// Reserves memory to read and parse a request body, waiting if necessary. `size` is `None` for a chunked body.
    /// Returns `None` if the body is small enough to need no reservation.
    pub(super) async fn reserve_body(&self, size: Option<u64>) -> Result<Option<Grant>, Problem> {
        let size = size.and_then(|size| usize::try_from(size).ok()).unwrap_or(BODY_SIZE_MAX);
        if size <= FREE_SIZE {
            return Ok(None);
        }
        take(&self.bodies, 4 * size.min(BODY_SIZE_MAX)).await.map(Some).map_err(Problem::and_close)
    }

    /// Reserves memory to run the `/v1` operation at `path`, waiting if necessary.
    pub(super) async fn reserve(&self, service: &Service, path: &str) -> Result<Grant, Problem> {
        if path.ends_with("/records") {
            return take(&self.records, RECORDS_SIZE).await;
        }
        let least = if path.starts_with("/v1/groups") { GROUPS_SIZE } else { VIEW_SIZE_MIN };
        take(&self.views, least + service.metadata_rows() * ROW_SIZE).await
    }

    /// Reserves memory for a schema registry request, waiting if necessary. Most such requests reserve so little that
    /// slow ones cannot exhaust the pool.
    pub(super) async fn reserve_for_schemas(&self, path: &str) -> Result<Grant, Problem> {
        let path = path.trim_matches('/');
        let in_context = path.strip_prefix("contexts/").and_then(|it| it.split_once('/'));
        take(
            &self.views,
            if ["schemas", "subjects"].contains(&in_context.map_or(path, |it| it.1)) {
                GROUPS_SIZE
            } else {
                FREE_SIZE / 4
            },
        )
        .await
    }

    /// Completes when the connection must be closed, because its client is not reading a response whose memory other
    /// requests are waiting for.
    pub(super) async fn outwait(&self, unsent: &Unsent) {
        let (mut responses, pools) =
            (unsent.subscribe(), [self.views.clone(), self.records.clone()]);
        loop {
            let (grant, size) = responses.borrow_and_update().clone();
            let overdue = async {
                if grant.strong_count() > 0 {
                    pool::overdue(size, &pools).await;
                }
                if grant.strong_count() == 0 {
                    pending::<()>().await;
                }
            };
            tokio::select! {
                biased; // A newer response has its own time.
                Ok(()) = responses.changed() => {}
                () = overdue => return,
            }
        }
    }
}

async fn take(pool: &Arc<Pool>, size: usize) -> Result<Grant, Problem> {
    if let Some(grant) = pool.try_take(size) {
        return Ok(grant);
    }
    timeout(WAIT_MAX, pool.take(size)).await.map_err(|_| {
        let detail = format!("other requests have used up {REQUESTS_MEMORY}; try again");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })
}

/// Resizes the memory `grant` to what the response body needs, and holds it until the body is written. A small body
/// releases the grant at once.
pub(super) async fn settle(
    response: Response<Full<Bytes>>,
    mut grant: Grant,
    unsent: Option<&Unsent>,
) -> Response<Full<Bytes>> {
    let (head, body) = response.into_parts();
    let Ok(body) = body.collect().await;
    let mut bytes = body.to_bytes();
    if bytes.len() > FREE_SIZE {
        // The buffer grew by doubling.
        grant.resize(2 * bytes.len());
        let grant = Arc::new(grant);
        if let Some(unsent) = unsent {
            unsent.send_replace((Arc::downgrade(&grant), bytes.len()));
        }
        bytes = Bytes::from_owner(Funded { bytes, _grant: grant });
    }
    Response::from_parts(head, Full::new(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_holds_memory_until_it_is_written() {
        let memory = Memory::new(0);
        let response = Response::new(Full::new(Bytes::from(vec![b' '; POOL_SIZE_MIN])));
        let response = settle(response, memory.views.take(VIEW_SIZE_MIN).await, None).await;
        assert!(memory.views.try_take(VIEW_SIZE_MIN).is_none());
        drop(response);
        assert_eq!(memory.views.used(), 0);
    }
}
