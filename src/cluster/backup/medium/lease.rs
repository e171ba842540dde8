//! The lock of a backup in a bucket. It needs consistent listings, but neither conditional writes nor
//! synchronized clocks.
//!
//! A command writes its own lock object into `locks/`, and then lists that folder: of two competing commands, at
//! least one sees the other. The holder rewrites its object while it runs. Other commands ignore an object that is
//! older than [`STALE`] by the store's clock. The object is empty; a command that cannot delete it releases the lock
//! by giving it content.
//!
//! Invariant: a holder gives up permanently after [`VALID`] without a renewal, which is before its lock becomes stale.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::{Access, in_use};
use crate::net::bucket::{Bucket, Entry, Error, Objects, Pending};
use crate::types::{TimestampMs, random, time};

pub(super) const FOLDER: &str = "locks";
const READER: &str = "read-";
const WRITER: &str = "write-";

const RENEWAL: Duration = Duration::from_secs(10);
const VALID: Duration = Duration::from_secs(90);
const STALE: Duration = Duration::from_mins(2);
/// The timeout for deleting a lock object. If the deletion fails, the lock still expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// A conflicting lock younger than this may belong to a command that started at the same moment, so locking is retried.
const RACE_WINDOW: Duration = Duration::from_secs(2);
const ATTEMPTS: usize = 4;
const PAUSE_MAX_MS: u64 = 500;

/// When the last successful write of the lock object began, by both clocks. Only the wall clock advances while a
/// machine is suspended.
#[derive(Debug, Clone, Copy)]
struct Renewed(Instant, TimestampMs);

impl Renewed {
    fn now() -> Self {
        Self(time::now(), time::wall_ms())
    }

    fn left_at(self, now: Self) -> Option<Duration> {
        let by_wall = Duration::from_millis((now.1 - self.1).try_into().unwrap_or(0));
        VALID.checked_sub(by_wall.max(now.0.saturating_duration_since(self.0)))
    }
}

#[derive(Debug)]
pub(super) struct Lease {
    bucket: Arc<Bucket>,
    name: String,
    renewed: Arc<Mutex<Renewed>>,
    renewals: Option<Pending<()>>,
}

impl Lease {
    /// Acquires the lock. Returns `None` for a reader that cannot write a lock object, and so proceeds without one.
    pub(super) fn take(
        bucket: &Arc<Bucket>,
        root: &Path,
        access: Access,
    ) -> Result<Option<Self>, String> {
        for attempt in 1..=ATTEMPTS {
            match Self::try_take(bucket, access) {
                Ok(Ok(lease)) => return Ok(lease),
                // Both may have given way.
                Ok(Err(age)) if age < RACE_WINDOW && attempt < ATTEMPTS => {
                    std::thread::sleep(Duration::from_millis(random::seed() % PAUSE_MAX_MS));
                }
                Ok(Err(_)) => break,
                Err(error) => return Err(format!("cannot lock {}: {error}", root.display())),
            }
        }
        Err(format!(
            "{} (the lock of a killed command expires in two minutes)",
            in_use(root, access)
        ))
    }

    /// Makes one attempt to acquire the lock. The inner error is the age of the oldest conflicting lock.
    fn try_take(
        bucket: &Arc<Bucket>,
        access: Access,
    ) -> Result<Result<Option<Self>, Duration>, Error> {
        let kind = if access == Access::Read { READER } else { WRITER };
        let own = format!("{kind}{:016x}", random::seed());
        let (name, renewed) = (format!("{FOLDER}/{own}"), Arc::new(Mutex::new(Renewed::now())));
        let renewals = Some(bucket.start(|it| renew(it, name.clone(), renewed.clone())));
        let lease = Self { bucket: bucket.clone(), name: name.clone(), renewed, renewals };
        let lease = match bucket.start(async move |it| it.put(&name, Bytes::new()).await).wait() {
            Err(_) if access == Access::Read => None,
            written => written.map(|()| Some(lease))?,
        };

        let mut locks = bucket.start(async |it| it.list(FOLDER).await).wait()?;
        let now_ms = match locks.iter().find(|it| it.name == own) {
            Some(own) => own.modified_ms,
            None if access == Access::Read => time::wall_ms(),
            None => {
                return Err(Error::Failed(
                    "the store does not list what was just written".to_owned(),
                ));
            }
        };
        locks.retain(|it| {
            it.name != own && [READER, WRITER].iter().any(|kind| it.name.starts_with(kind))
        });
        let conflicts =
            |it: &&Entry| it.size == 0 && (access == Access::Write || it.name.starts_with(WRITER));
        let age =
            |it: &Entry| Duration::from_millis((now_ms - it.modified_ms).try_into().unwrap_or(0));
        if let Some(age) = locks.iter().filter(conflicts).map(age).filter(|it| *it <= STALE).max() {
            return Ok(Err(age));
        }
        if access == Access::Write && !locks.is_empty() {
            let stale: Vec<_> = locks.iter().map(|it| format!("{FOLDER}/{}", it.name)).collect();
            let _ = bucket
                .start(async move |it| {
                    timeout(RELEASE_TIMEOUT, it.delete(&stale)).await.unwrap_or(Ok(()))
                })
                .wait();
        }
        Ok(Ok(lease))
    }

    /// Runs `requests` only while the lease is valid, and aborts them when it expires, so that they cannot harm
    /// a later lock holder.
    pub(super) fn guard<F>(&self, requests: impl FnOnce(Objects) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let lost = || {
            Error::Failed(
                "the lock could not be renewed for 90 s, so another command may have it".to_owned(),
            )
        };
        let renewed = self.renewed.clone();
        let within = |objects| {
            let mut requests = Box::pin(requests(objects));
            async move {
                // Each renewal gives a slow request more time.
                loop {
                    let left = renewed.lock().left_at(Renewed::now()).ok_or_else(lost)?;
                    if let Ok(result) = timeout(left, &mut requests).await {
                        return result;
                    }
                }
            }
        };
        self.bucket.start(within).wait()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        drop(self.renewals.take());
        let names = [std::mem::take(&mut self.name)];
        let release = async move |it: Objects| {
            if !matches!(timeout(RELEASE_TIMEOUT, it.delete(&names)).await, Ok(Ok(()))) {
                let _ =
                    timeout(RELEASE_TIMEOUT, it.put(&names[0], Bytes::from_static(b"released")))
                        .await;
            }
            Ok(())
        };
        let _ = self.bucket.clean_up(release);
    }
}

async fn renew(objects: Objects, name: String, renewed: Arc<Mutex<Renewed>>) -> Result<(), Error> {
    loop {
        sleep(RENEWAL).await;
        let (last, began) = (*renewed.lock(), Renewed::now());
        let Some(left) = last.left_at(began) else { return Ok(()) };
        let written = timeout(left.min(2 * RENEWAL), objects.put(&name, Bytes::new())).await;
        if matches!(written, Ok(Ok(()))) && last.left_at(Renewed::now()).is_some() {
            *renewed.lock() = began;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_by_either_clock_before_others_ignore_it() {
        let renewed = Renewed::now();
        let left = |steady_s, wall_s: i64| {
            let now = Renewed(renewed.0 + Duration::from_secs(steady_s), renewed.1 + wall_s * 1000);
            renewed.left_at(now).map(|it| it.as_secs())
        };
        assert_eq!([left(10, 10), left(10, -500), left(0, 80)], [Some(80), Some(80), Some(10)]);
        assert_eq!([left(91, 0), left(0, 91), left(STALE.as_secs() - 20, 0)], [None; 3]);
    }
}
