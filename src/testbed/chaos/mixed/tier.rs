//! `--tiered`: uses a directory as the bucket and sometimes makes it unavailable, changes tiering configs between steps, and
//! restores scheduled backups.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde_json::{Value, json};
use tokio::time::sleep;

use super::trial::{Done, Miss, RETRY, Trial};
use crate::model::{Anomaly, Finding, Outcome, Retention, TierChange, Tiers};
use crate::types::random::Seeded;
use crate::types::settings::keys::{BACKUP_INTERVAL, BACKUP_KEEP};
use crate::types::{FileLock, time};

/// How long to wait for a scheduled backup, in addition to the step's timeout.
const BACKUP_WAIT: Duration = Duration::from_secs(2);
/// How long to wait for unreferenced objects to be deleted, in addition to the heal timeout: backups must be pruned
/// first, and the bucket's garbage collection waits longer if there are many objects.
const DELETION_WAIT: Duration = Duration::from_mins(2);

#[derive(Debug)]
pub(super) struct Tiering {
    pub(super) tiers: Tiers,
    random: Seeded,
    bucket: PathBuf,
    is_away: bool,
}

impl Tiering {
    /// Creates the bucket directory. Also returns the broker settings that enable tiering and scheduled backups.
    pub(super) fn create(seed: u64, directory: &Path) -> io::Result<(Self, Vec<(String, String)>)> {
        let bucket = std::path::absolute(directory.join("bucket"))?;
        fs::create_dir_all(&bucket)?;
        let url = url::Url::from_file_path(&bucket).map_err(|()| io::ErrorKind::InvalidFilename)?;
        let mut tiers = Tiers::new(seed);
        let settings = tiers.settings(url.as_str()).into_iter();
        let settings =
            settings.chain([(BACKUP_INTERVAL, "1000".to_owned()), (BACKUP_KEEP, "2".to_owned())]);
        let settings = settings.map(|(key, value)| (key.to_owned(), value)).collect();
        Ok((Self { tiers, random: Seeded(seed), bucket, is_away: false }, settings))
    }

    /// Decides at random whether the next restore uses a scheduled backup. Always false while the bucket is unavailable.
    pub(super) fn draws_schedule(&mut self) -> bool {
        !self.is_away && self.random.below(2) == 0
    }
}

impl Trial {
    fn set_bucket_away(&mut self, is_away: bool) {
        let Some(tiering) = self.tiering.as_mut().filter(|it| it.is_away != is_away) else {
            return;
        };
        let (here, away) = (&tiering.bucket, &tiering.bucket.with_extension("away"));
        let moved = if is_away { fs::rename(here, away) } else { fs::rename(away, here) };
        tiering.is_away ^= moved.is_ok();
        self.remark(&format!("BUCKET {}: {moved:?}", if is_away { "away" } else { "back" }));
    }

    pub(super) fn heal_bucket(&mut self) {
        self.set_bucket_away(false);
    }

    async fn configure(&mut self, change: &TierChange) -> Outcome {
        let body = json!({ "configs": BTreeMap::from_iter(change.configs.clone()) });
        let done =
            self.change("PATCH", &format!("/v1/topics/{}?force=true", change.topic), body).await;
        done.map_or_else(|miss| miss.outcome, |_| Outcome::Ok)
    }

    /// Between two steps, may toggle the bucket's availability and change a topic's tiering. The mirror cluster gets the same
    /// config changes, except those that turn tiering off.
    pub(super) async fn change_tiers(&mut self, mirror: Option<&mut Self>) {
        let Some(tiering) = &mut self.tiering else { return };
        let (change, is_away) = (tiering.tiers.draw(&self.model, &[]), tiering.is_away);
        if tiering.random.below(if is_away { 4 } else { 25 }) == 0 {
            self.set_bucket_away(!is_away);
        }
        let Some(change) = change else { return };
        let outcome = self.configure(&change).await;
        self.model.end_tier_change(&change, outcome);
        if let Some(mirror) = mirror.filter(|_| !change.turns_off) {
            let outcome = mirror.configure(&change).await;
            self.remark(&format!("MIRROR the same: {outcome:?}"));
        }
    }

    /// Waits for a new scheduled backup and restores it. No other step runs meanwhile, so the backup must match the current
    /// model.
    pub(super) async fn restore_scheduled(&mut self, used: Option<Retention>) -> Done {
        let (began_ms, deadline) = (time::wall_ms(), self.deadline + BACKUP_WAIT);
        let folder = self.bucket_folder().await?;
        let mut backups = Value::Null;
        while time::now() < deadline {
            if let Ok(mut found) = self.change("GET", "/v1/tiered-storage", Value::Null).await {
                backups = found["backups"].take();
            }
            // It keeps this generation the newest, and its objects there, while the restored cluster is read.
            let lock = fs::File::open(folder.join("backups/lock"))
                .ok()
                .filter(|it| it.try_lock_shared().is_ok());
            // A later generation may be incomplete.
            let next = backups["generation"].as_u64().unwrap_or(0) + 1;
            let is_last = backups["problem"].is_null()
                && !folder.join(format!("backups/manifest-{next}")).exists();
            if let Some(_lock) = lock
                .map(FileLock)
                .filter(|_| is_last && backups["taken_ms"].as_i64() > Some(began_ms))
            {
                return Box::pin(self.restore_from(
                    &folder.display().to_string(),
                    self.model.clone(),
                    used,
                ))
                .await;
            }
            sleep(5 * RETRY).await;
        }
        Err(Miss::refused(format!("no scheduled backup was taken: {backups}")))
    }

    /// Checks that the healed cluster can be restored from a scheduled backup in its bucket.
    pub(super) async fn judge_schedule(&mut self) {
        if self.tiering.is_some() && self.findings.is_empty() {
            self.allow(self.options.heal_timeout);
            let restored = Box::pin(self.restore_scheduled(None)).await;
            let missed = restored.err().filter(|_| self.findings.is_empty());
            self.findings
                .extend(missed.map(|miss| Finding::new(Anomaly::Blocked, None, miss.text)));
        }
    }

    /// Checks that every object that the metadata refers to is intact, and that all other objects are eventually deleted.
    pub(super) async fn judge_bucket(&mut self) {
        let began = time::now();
        while self.tiering.is_some() && self.findings.is_empty() {
            let (anomaly, text, more) = match self.find_orphans().await {
                Ok(None) => return,
                Ok(Some(text)) => (Anomaly::Blocked, text, DELETION_WAIT),
                Err(miss) => (Anomaly::Lost, miss.text, Duration::ZERO),
            };
            if time::now() > began + self.options.heal_timeout + more {
                self.findings.push(Finding::new(anomaly, None, text));
            }
            sleep(5 * RETRY).await;
        }
    }

    /// Describes leftover objects in the bucket, if any: those that no partition's root object (its list of objects)
    /// refers to, and those of deleted or no longer tiered topics.
    async fn find_orphans(&mut self) -> Done<Option<String>> {
        let printed = self.output_of(&["tier", "check", "--read", "--output", "json"]).await?;
        let report: Value = serde_json::from_slice(&printed).map_err(io::Error::from)?;
        let checks = || report["partitions"].as_array().into_iter().flatten();
        if let Some(check) = checks().find(|it| it["unreferenced"] != 0) {
            return Ok(Some(format!("unreferenced objects are never deleted: {check}")));
        }
        let listed: u64 = checks().filter_map(|it| it["objects"].as_u64()).sum();
        let stored = count_data_objects(&self.bucket_folder().await?);
        Ok((stored > listed).then(|| {
            format!("the bucket keeps {stored} data objects, and the roots list {listed}")
        }))
    }

    async fn bucket_folder(&mut self) -> Done<PathBuf> {
        let cluster = self.change("GET", "/v1/cluster", Value::Null).await?;
        let bucket = self.tiering.as_ref().map(|it| it.bucket.clone()).unwrap_or_default();
        Ok(bucket.join(cluster["cluster_id"].as_str().unwrap_or_default()))
    }
}

fn count_data_objects(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| count_data_objects(&it.path())).sum(),
        Err(_) => path.extension().is_some_and(|it| it == "data").into(),
    }
}
