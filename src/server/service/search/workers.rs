//! The threads that read, search and encode records for HTTP requests. Each exists only for one request.

use std::fmt::Display;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use super::priority;
use crate::controller::Refusal;
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::record::DECOMPRESSED_SIZE_MAX;
use crate::schema::STACK_SIZE;
use crate::types::tasks::boxed_local;

/// The limit on concurrent reads and searches. It leaves one of the node's four broker connections free for
/// other operations.
const READERS_MAX: usize = 3;
const QUEUE_TIME_MAX: Duration = Duration::from_secs(10);
const BATCH_LIMIT_MIN: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Load {
    Read,
    /// A search of records. Only one runs at a time, at a lower CPU priority.
    Search,
    /// Encoding records with a schema. Only one runs at a time, at a lower CPU priority. It needs no broker
    /// connection, so it does not wait for reads or searches.
    Encode,
}

#[derive(Debug, Clone)]
pub struct Workers {
    readers: Arc<Semaphore>,
    search: Arc<Semaphore>,
    encode: Arc<Semaphore>,
    /// The limit on the decompressed size of one record batch, in bytes.
    pub batch_size_max: usize,
}

impl Default for Workers {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl Workers {
    pub fn new(node_memory_bytes: u64) -> Self {
        let share = usize::try_from(node_memory_bytes / 32).unwrap_or(usize::MAX);
        Self {
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            search: Arc::new(Semaphore::new(1)),
            encode: Arc::new(Semaphore::new(1)),
            batch_size_max: share.clamp(BATCH_LIMIT_MIN, DECOMPRESSED_SIZE_MAX),
        }
    }

    /// Runs `work` and the tasks that it spawns on a new thread. Dropping the future ends it at its next await.
    pub async fn run<T: Send + 'static>(
        &self,
        load: Load,
        work: BoxFuture<'static, T>,
    ) -> Result<T, Refusal> {
        let permits = match load {
            Load::Read => vec![acquire(&self.readers, "reads").await?],
            Load::Search => {
                vec![
                    acquire(&self.search, "searches").await?,
                    acquire(&self.readers, "reads").await?,
                ]
            }
            Load::Encode => vec![acquire(&self.encode, "records to encode").await?],
        };
        let (mut sender, receiver) = oneshot::channel();
        let run = move || {
            // The thread holds them, so a caller that gives up cannot start a second one beside it.
            let _permits = permits;
            if load != Load::Read {
                priority::lower();
            }
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(boxed_local(async {
                    tokio::select! {
                        output = work => drop(sender.send(Ok(output))),
                        () = sender.closed() => {}
                    }
                })),
                Err(error) => _ = sender.send(Err(unavailable(error))),
            }
        };
        let thread = thread::Builder::new().name("records".to_owned()).stack_size(STACK_SIZE);
        thread.spawn(run).map_err(unavailable)?;
        receiver.await.map_err(unavailable)?
    }
}

async fn acquire(permits: &Arc<Semaphore>, holders: &str) -> Result<OwnedSemaphorePermit, Refusal> {
    let permit = timeout(QUEUE_TIME_MAX, permits.clone().acquire_owned()).await;
    permit
        .map_err(|_| unavailable(format!("it is busy with other {holders}")))?
        .map_err(unavailable)
}

fn unavailable(cause: impl Display) -> Refusal {
    let message = format!("this node cannot start the request: {cause}; try again");
    Refusal::new(ErrorCode::OperationNotAttempted, message)
}
