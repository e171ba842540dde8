//! Counters with an upper bound, for broker state that clients create: groups, offsets, producer ids.
//!
//! A quota rejects only growth. State that is loaded from a log is always counted, even above the bound.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::settings::keys;

/// One broker-wide limit on client-created state, such as the number of groups, and its current usage.
#[derive(Debug)]
pub struct Quota {
    pub setting: &'static str,
    pub max: u64,
    used: AtomicU64,
    refusals: AtomicU64,
    /// The number of coordinator shards (`Claim`s) whose stored state is still being loaded, and so is not fully
    /// counted yet.
    loading: AtomicU64,
}

/// The kind of requester that asks for more of a quota, which decides whether it may exceed the bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    Newcomer,
    /// A group member or transaction that exists already. It may exceed the quota's limit by a quarter.
    Admitted,
}

/// A request would exceed a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this broker has reached {setting}={max}; {}, or restart it with `--set {setting}=N`",
    way_to_make_room(setting)
)]
pub struct Exceeded {
    setting: &'static str,
    max: u64,
}

/// Returns advice on how to free capacity under `setting` without a restart.
fn way_to_make_room(setting: &str) -> &'static str {
    match setting {
        keys::MAX_PRODUCER_IDS => {
            "expire idle producers with `kontiki broker config --set producer.id.expiration.ms=3600000`"
        }
        keys::MAX_GROUPS | keys::MAX_OFFSETS => "delete unused groups with `kontiki group delete`",
        keys::MAX_TRANSACTIONAL_IDS => "reuse transactional ids",
        keys::MAX_TRANSACTION_PARTITIONS => "end the open transactions in `kontiki txn list`",
        _ => "stop unused clients",
    }
}

impl Quota {
    pub fn new(setting: &'static str, max: u64) -> Arc<Self> {
        let (used, refusals, loading) = Default::default();
        Arc::new(Self { setting, max, used, refusals, loading })
    }

    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Adds `amount` to the usage, or fails if that would exceed the bound.
    pub fn try_add(&self, amount: u64) -> Result<(), Exceeded> {
        let grown = |used: u64| used.checked_add(amount).filter(|sum| *sum <= self.max);
        if amount == 0 || self.used.try_update(Relaxed, Relaxed, grown).is_ok() {
            return Ok(());
        }
        self.refusals.fetch_add(1, Relaxed);
        Err(self.exceeded())
    }

    /// Checks whether the usage may grow by `amount`, without changing the usage.
    ///
    /// Stored state that is still being loaded may need the whole bound, so during a load new requesters are limited to
    /// a quarter of the bound.
    pub fn admit(&self, amount: u64, asker: Asker) -> Result<(), Exceeded> {
        let headroom = self.max / 4;
        let max = match asker {
            Asker::Newcomer if self.loading.load(Relaxed) > 0 => headroom,
            Asker::Newcomer => self.max,
            Asker::Admitted => self.max.saturating_add(headroom),
        };
        if amount == 0 || self.used().saturating_add(amount) <= max {
            return Ok(());
        }
        self.refusals.fetch_add(1, Relaxed);
        Err(self.exceeded())
    }

    pub fn exceeded(&self) -> Exceeded {
        Exceeded { setting: self.setting, max: self.max }
    }

    /// Corrects the quota's usage by replacing the amount `counted` with `actual`, even if that exceeds the limit.
    pub fn correct(&self, counted: u64, actual: u64) {
        self.used.fetch_add(actual.wrapping_sub(counted), Relaxed);
    }
}

/// The part of a quota that one holder, such as a coordinator shard, uses; released on drop.
#[derive(Debug)]
pub struct Claim {
    quota: Arc<Quota>,
    held: u64,
    is_loading: bool,
}

impl Claim {
    pub fn new(quota: &Arc<Quota>) -> Self {
        Self { quota: quota.clone(), held: 0, is_loading: false }
    }

    /// Creates a claim for stored state that is about to be loaded. Until the load ends, the quota
    /// admits less; see [`Quota::admit`].
    pub fn loading(quota: &Arc<Quota>) -> Self {
        quota.loading.fetch_add(1, Relaxed);
        Self { quota: quota.clone(), held: 0, is_loading: true }
    }

    pub fn on_loaded(&mut self) {
        if std::mem::take(&mut self.is_loading) {
            self.quota.loading.fetch_sub(1, Relaxed);
        }
    }

    pub fn admit(&self, amount: u64, asker: Asker) -> Result<(), Exceeded> {
        self.quota.admit(amount, asker)
    }

    /// Changes the claimed amount to `held`. Fails, without a change, if the quota does not allow the increase.
    pub fn resize(&mut self, held: u64, asker: Asker) -> Result<(), Exceeded> {
        self.admit(held.saturating_sub(self.held), asker).map(|()| self.set(held))
    }

    pub fn held(&self) -> u64 {
        self.held
    }

    pub fn try_add(&mut self, amount: u64) -> Result<(), Exceeded> {
        self.quota.try_add(amount)?;
        self.held += amount;
        Ok(())
    }

    /// Checks that `amount` more would fit in the quota, without claiming it.
    pub fn check(&self, amount: u64) -> Result<(), Exceeded> {
        self.quota.try_add(amount).map(|()| self.quota.correct(amount, 0))
    }

    pub fn set(&mut self, held: u64) {
        self.quota.correct(std::mem::replace(&mut self.held, held), held);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
        self.on_loaded();
    }
}

/// Returns how many quota units an entry uses, given the client-supplied `text` that it stores. Long ids and offset
/// metadata would otherwise exhaust memory far below the limit.
pub fn weight(text: &str) -> u64 {
    const BYTES_PER_ENTRY: u64 = 512;
    1 + text.len() as u64 / BYTES_PER_ENTRY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_share_the_bound_and_loaded_state_may_exceed_it() {
        let quota = Quota::new("max.things", 3);
        let (mut first, mut second) = (Claim::new(&quota), Claim::new(&quota));
        assert_eq!(first.try_add(2), Ok(()));
        assert!(second.try_add(2).unwrap_err().to_string().contains("max.things=3"));
        second.set(5);
        assert_eq!((quota.used(), quota.refusals(), first.try_add(0)), (7, 1, Ok(())));
        drop(second);
        assert_eq!((first.check(1), quota.used()), (Ok(()), 2));
    }

    #[test]
    fn headroom_is_for_the_admitted_and_for_newcomers_during_a_load() {
        let quota = Quota::new("max.things", 100);
        let most = |asker| (0..200).rfind(|amount| quota.admit(*amount, asker).is_ok());
        let mut claim = Claim::loading(&quota);
        claim.set(10);
        assert_eq!((most(Asker::Newcomer), most(Asker::Admitted)), (Some(15), Some(115)));
        claim.on_loaded();
        assert_eq!((most(Asker::Newcomer), most(Asker::Admitted)), (Some(90), Some(115)));
        claim.set(500);
        assert_eq!((most(Asker::Newcomer), most(Asker::Admitted)), (Some(0), Some(0)));
    }
}
