//! The admin listener's part of `requests.memory.bytes`. Probes, metrics and the console's files never wait for it.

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
/// Smaller bodies of requests and responses are bounded by the number of connections.
const FREE_SIZE: usize = 64 << 10;
/// Bytes built for a view: at least, and for each topic and partition of the cluster.
const VIEW_SIZE_MIN: usize = 512 << 10;
const ROW_SIZE: usize = 512;
/// The size of groups and of records is not known here before they are read.
const GROUPS_SIZE: usize = 8 << 20;
const RECORDS_SIZE: usize = 4 << 20;
/// Leaves the request time to run.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// Tells a connection the size of the response that it is writing. The reference dies when the response is written.
pub(super) type Unsent = Arc<watch::Sender<(Weak<Grant>, usize)>>;

/// A request takes from `bodies` first, then from one of the others.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    bodies: Arc<Pool>,
    views: Arc<Pool>,
    /// Apart from the views, because a read may wait for new records.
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

    /// Waits for room to read and parse a request body. `size` is `None` for a chunked one.
    pub(super) async fn reserve_body(&self, size: Option<u64>) -> Result<Option<Grant>, Problem> {
        let size = size.and_then(|size| usize::try_from(size).ok()).unwrap_or(BODY_SIZE_MAX);
        if size <= FREE_SIZE {
            return Ok(None);
        }
        take(&self.bodies, 4 * size.min(BODY_SIZE_MAX)).await.map(Some).map_err(Problem::and_close)
    }

    /// Waits for room to run the `/v1` operation at `path`.
    pub(super) async fn reserve(&self, service: &Service, path: &str) -> Result<Grant, Problem> {
        if path.ends_with("/records") {
            return take(&self.records, RECORDS_SIZE).await;
        }
        let least = if path.starts_with("/v1/groups") { GROUPS_SIZE } else { VIEW_SIZE_MIN };
        take(&self.views, least + service.metadata_rows() * ROW_SIZE).await
    }

    /// Waits for room to run a request of the schema registry. Most need so little that slow ones cannot use it up.
    pub(super) async fn reserve_for_schemas(&self, path: &str) -> Result<Grant, Problem> {
        take(
            &self.views,
            if ["schemas", "subjects"].contains(&path.trim_matches('/')) {
                GROUPS_SIZE
            } else {
                FREE_SIZE / 4
            },
        )
        .await
    }

    /// Completes when the connection must be closed, because its client does not read a response that others wait for.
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

/// Keeps as much of `grant` as the response needs, until it is written.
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
