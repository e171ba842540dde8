//! Decides which clients share a token bucket, and bounds the number of buckets.
//!
//! Clients share a bucket if they have the same values for the components (user, client id) that the quota's entity
//! specifies. Buckets are looked up by a keyed hash, so memory use does not depend on the length of client ids.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::bucket::Bucket;
use super::rules::{Rule, Subject};

/// The maximum number of token buckets. Beyond it, new clients share one of their quota's overflow buckets.
pub(super) const BUCKETS_MAX: usize = 20_000;

/// The number of overflow buckets per quota. The bucket is chosen by user or address, so a user who invents client ids
/// affects few other users.
const SPARES_PER_RULE: u64 = 64;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Buckets {
    /// The token buckets, keyed by rule id and by the hash that identifies the clients sharing the bucket.
    pub(super) all: HashMap<(u64, u64), Arc<Bucket>>,
    swept_at: Option<Instant>,
}

impl Buckets {
    pub(super) fn get(
        &mut self,
        rule: &Arc<Rule>,
        subject: Subject<'_>,
        burst: Duration,
        now: Instant,
    ) -> Arc<Bucket> {
        let (own, spare) = self.groups(rule, subject);
        if let Some(bucket) = self.all.get(&(rule.id, own)) {
            return bucket.clone();
        }
        self.sweep(now);
        let group = if self.all.len() < BUCKETS_MAX { own } else { spare };
        let bucket = self.all.entry((rule.id, group));
        bucket.or_insert_with(|| Arc::new(Bucket::full(rule.clone(), burst, now))).clone()
    }

    pub(super) fn remove_rules(&mut self, ids: &BTreeSet<u64>) {
        if !ids.is_empty() {
            self.all.retain(|(id, _), _| !ids.contains(id));
        }
    }

    /// Returns the key of the token bucket that `subject` (a client or an address) uses under the quota `rule`, and the
    /// key of the shared bucket that it uses instead when there are too many buckets.
    fn groups(&self, rule: &Rule, subject: Subject<'_>) -> (u64, u64) {
        let (hasher, entity) = (self.all.hasher(), &rule.entity);
        let (owner, client_id) = match subject {
            Subject::Client { user, client_id } => (
                hasher.hash_one(entity.user.is_some().then_some(user)),
                entity.client_id.is_some().then_some(client_id),
            ),
            Subject::Address(address) => (hasher.hash_one(address.to_canonical()), None),
        };
        (hasher.hash_one((owner, client_id)), owner % SPARES_PER_RULE)
    }

    /// Removes buckets that are full and unused, since they are equivalent to new ones. Runs at
    /// most once per `SWEEP_INTERVAL`.
    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.all.retain(|_, bucket| Arc::strong_count(bucket) > 1 || !bucket.is_full(now));
        }
    }
}
