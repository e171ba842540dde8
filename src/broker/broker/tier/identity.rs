//! Makes sure that this broker reaches the same bucket as the others, and may use it.
//!
//! The first broker that uploads writes the object `CLUSTER_ID/identity/MARK`, where `MARK` is a UUID (the *identity
//! mark*) that the metadata also keeps. A broker that does not find that object has another prefix, an unshared
//! directory or a lost mount, and commits and evicts nothing.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Error, Result, Tiering};
use crate::controller::judge::BucketChecks;
use crate::controller::tier::ChangeTiers;
use crate::metadata::MetadataImage;
use crate::metadata::tier::BucketMark;
use crate::net::bucket::Entry;
use crate::storage::remote::IDENTITY;
use crate::types::log::{error, info};
use crate::types::tasks::{sleep, timeout};
use crate::types::{Uuid, random, time};

/// The time between two checks of a healthy bucket, in multiples of `remote.log.manager.task.interval.ms`.
const CHECK_EVERY: u32 = 30;
/// The longest pause between two bucket checks. `kontiki tier purge` relies on these checks to tell
/// whether a cluster is running.
const CHECK_PAUSE_MAX: Duration = Duration::from_mins(1);
/// How often the bucket's identity mark is rewritten. Lifecycle rules, which could expire it, count in days.
const RENEW_EVERY: Duration = Duration::from_hours(12);
const SILENCE_MAX: Duration = Duration::from_secs(10);
const RETRY_MIN: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct BucketState {
    /// The UUID of the marker object that this broker last found in the bucket. The marker identifies the cluster's
    /// bucket.
    found: Mutex<Option<Uuid>>,
    /// The result of the last bucket check. `None` until the first check ends.
    health: Mutex<Option<Health>>,
    renewed: Mutex<Option<Instant>>,
    /// The identity mark that this broker proposes for the bucket. The lock is held during the proposal.
    proposal: tokio::sync::Mutex<Option<Uuid>>,
}

#[derive(Debug)]
struct Health {
    result: Result<()>,
    checked: Instant,
    /// When the bucket's health checks began to pass, or to fail, without interruption.
    since: Instant,
}

/// Checks the bucket periodically, to report a wrong setting at startup, and an outage even while no partition has work.
pub(super) async fn watch(tiering: Arc<Tiering>) {
    let (mut has_probed, mut due) = (false, time::now());
    while !tiering.is_stopped() {
        let (mark, interval) = (tiering.mark(), tiering.settings().interval.max(RETRY_MIN));
        let is_well = tiering.bucket_health() == Some(Ok(()));
        if !is_well || time::now() >= due || (mark.is_some() && !tiering.knows_bucket()) {
            let mut check = pin!(tiering.check(mark, !has_probed || mark.is_none()));
            let checked = loop {
                // The store's own time limits are minutes.
                match timeout(SILENCE_MAX, &mut check).await {
                    Ok(checked) => break checked,
                    Err(_) => tiering.set_health(Err(Error::failed("the bucket does not answer"))),
                }
            };
            has_probed |= checked.is_ok();
            tiering.set_health(checked);
            due = time::now() + (interval * CHECK_EVERY).min(CHECK_PAUSE_MAX);
        }
        sleep(interval.min(CHECK_PAUSE_MAX)).await;
    }
}

impl Tiering {
    pub(super) fn mark(&self) -> Option<Uuid> {
        self.publication
            .with_image(|it| it.rows::<BucketMark>().get(&self.cluster_id))
            .map(|it| it.0)
    }

    /// Returns true if this process has found the marker object that identifies the cluster's bucket, and not found it
    /// missing since. An outage does not change the result.
    pub(super) fn knows_bucket(&self) -> bool {
        let found = *self.bucket_state.found.lock();
        found.is_some() && found == self.mark()
    }

    /// Returns the result of the last bucket check. `None` without a bucket, or before the first check ends.
    pub(super) fn bucket_health(&self) -> Option<Result<()>> {
        self.bucket_state.health.lock().as_ref().map(|it| it.result.clone())
    }

    /// Summarises this broker's recent checks that it can use the tiered storage bucket. If the cluster has a bucket
    /// but this broker has no `remote.storage.url`, all checks count as failed.
    pub(in crate::broker) fn bucket_checks(&self) -> Option<BucketChecks> {
        if !self.has_bucket() && self.mark().is_some() {
            let (first_age, last_age) = (Duration::MAX, Duration::ZERO);
            return Some(BucketChecks { passed: false, first_age, last_age });
        }
        self.bucket_state.health.lock().as_ref().map(|it| BucketChecks {
            passed: it.result.is_ok(),
            first_age: time::now() - it.since,
            last_age: time::now() - it.checked,
        })
    }

    fn set_health(&self, health: Result<()>) {
        let before = {
            let (mut known, checked) = (self.bucket_state.health.lock(), time::now());
            let alike = known.as_ref().filter(|it| it.result.is_ok() == health.is_ok());
            let since = alike.map_or(checked, |it| it.since);
            known.replace(Health { result: health.clone(), checked, since })
        };
        let url = self.bucket.as_ref().map(|it| it.location.to_string());
        match (before.map(|it| it.result.is_ok()), health) {
            (None | Some(false), Ok(())) => info!(url, "the bucket of tiered storage is ready"),
            (None | Some(true), Err(error)) => {
                error!(url, %error, "cannot use the bucket of tiered storage")
            }
            _ => {}
        }
    }

    fn identity_name(&self, name: impl std::fmt::Display) -> String {
        format!("{}/{IDENTITY}/{name}", self.cluster_id)
    }

    async fn check(&self, mark: Option<Uuid>, probes: bool) -> Result<()> {
        if let Some(mark) = mark {
            self.find_mark(mark).await?;
            self.write_alive().await?;
            if self.publication.with_image(MetadataImage::purger) == Some(self.node_id) {
                self.renew_mark(mark).await?;
            }
        }
        if probes { self.probe().await } else { Ok(()) }
    }

    /// Writes this broker's `alive-NODE_ID` object to the bucket. This proves that the broker can write, and any such
    /// object tells `kontiki tier purge` that the cluster is running.
    async fn write_alive(&self) -> Result<()> {
        let name = self.identity_name(format!("alive-{}", self.node_id));
        self.put(&name, Bytes::from_static(b"alive\n")).await
    }

    /// Uploads an object to the bucket that has the cluster's identity mark.
    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let mark = self.mark().map(|it| self.identity_name(it));
        self.bucket()?.put(mark.as_deref(), name, bytes).await
    }

    /// Lists `folder` in the bucket. A store that can be unmounted fails the listing unless it has the cluster's marker
    /// object. Use it when a decision depends on objects being absent.
    pub(super) async fn list_marked(&self, folder: &str) -> Result<Vec<Entry>> {
        let mark = self.mark().map(|it| self.identity_name(it));
        self.bucket()?.list_beside(mark.as_deref(), folder).await
    }

    fn mark_text(&self) -> Bytes {
        format!("Kontiki cluster {}\n", self.cluster_id).into()
    }

    pub(super) async fn write_mark(&self, mark: Uuid) -> Result<()> {
        self.bucket()?.put(None, &self.identity_name(mark), self.mark_text()).await
    }

    /// Periodically rewrites the marker object that identifies the cluster's bucket, so that a lifecycle rule for old
    /// objects does not expire it before the records.
    async fn renew_mark(&self, mark: Uuid) -> Result<()> {
        let (renewed, now) = (*self.bucket_state.renewed.lock(), time::now());
        if renewed.is_none_or(|at| now >= at + RENEW_EVERY) {
            self.put(&self.identity_name(mark), self.mark_text()).await?;
            *self.bucket_state.renewed.lock() = Some(now);
        }
        Ok(())
    }

    /// Tries each permission that tiered storage needs.
    async fn probe(&self) -> Result<()> {
        let (bucket, name) =
            (self.bucket()?, self.identity_name(format!("probe-{}", self.node_id)));
        self.put(&name, Bytes::from_static(b"probe\n")).await?;
        let listed = bucket.list(&format!("{}/{IDENTITY}", self.cluster_id)).await?;
        // The metadata has forgotten this folder, which may still have the only copy of records.
        if self.mark().is_none() && listed.iter().any(|it| !it.name.starts_with("probe-")) {
            self.write_alive().await?;
        }
        bucket.delete(&[name]).await
    }

    async fn find_mark(&self, mark: Uuid) -> Result<()> {
        let bucket = self.bucket()?;
        match bucket.get(&self.identity_name(mark), None).await {
            Ok(_) => *self.bucket_state.found.lock() = Some(mark),
            Err(Error::Missing(name)) => {
                *self.bucket_state.found.lock() = None;
                return Err(Error::Failed(format!(
                    "{} lacks {name}, so it is not the bucket that this cluster uses; give every broker the same \
                     remote.storage.url, and share a directory between them; if only that object was deleted, \
                     `kontiki tier repair TOPIC` restores it",
                    bucket.location
                )));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Fails unless the bucket has the marker object that identifies it as the cluster's; writes a marker if the
    /// cluster has none yet. Call it before recording uploads in the metadata, and before a deletion.
    pub(super) async fn confirm_bucket(&self) -> Result<()> {
        let mark = match self.mark() {
            Some(mark) => mark,
            None => self.propose_mark().await?,
        };
        self.find_mark(mark).await.inspect_err(|error| self.set_health(Err(error.clone())))
    }

    async fn propose_mark(&self) -> Result<Uuid> {
        let mut proposal = self.bucket_state.proposal.lock().await;
        if let Some(mark) = self.mark() {
            return Ok(mark);
        }
        let (bucket, own) = (self.bucket()?, *proposal.get_or_insert_with(random::uuid));
        let name = self.identity_name(own);
        self.write_mark(own).await?;
        self.ask(ChangeTiers::MarkBucket(own)).await?;
        let mark = self.mark().ok_or(Error::Superseded)?;
        *proposal = None;
        if mark != own {
            bucket.delete(&[name]).await?;
        }
        Ok(mark)
    }
}
