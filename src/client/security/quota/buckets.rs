//! Decides which clients share a bucket, and bounds the number of buckets.
//!
//! Clients share one if they agree in the components that the quota's entity has. Keys are keyed hashes, so their size
//! does not depend on client ids.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::bucket::Bucket;
use super::rules::{Rule, Subject};

/// Beyond this, new clients get one of the spare buckets of their quota.
pub(super) const BUCKETS_MAX: usize = 20_000;

/// Chosen by user or address, so that a user who invents client ids disturbs few others.
const SPARES_PER_RULE: u64 = 64;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Buckets {
    /// By rule id and group of clients.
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

    /// The subject's own group and its spare one.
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

    /// A full bucket that is not in use equals a new one.
    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.all.retain(|_, bucket| Arc::strong_count(bucket) > 1 || !bucket.is_full(now));
        }
    }
}
