//! The bounded table of a broker's clients.
//!
//! When it is full, the clients that have been gone longest are merged into the entry `(other)` of their principal. If
//! that frees no room, new clients count there too.
//!
//! Invariant: every byte is counted in exactly one entry, until that entry has been idle for a day.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;
use serde::{Deserialize, Serialize};

use super::client::{Caller, Client};
use super::counters::WINDOW_MS;
use super::entry::{Budget, ClientKey, ClientReport, Count, Entry, Meters};
use super::last_use::LastUses;
use crate::types::cluster_clock::ClusterClock;
use crate::types::metrics::{counters, label_value, shortened};
use crate::types::time;

/// The client id, or the principal, of the entries for the clients that have none of their own.
const OTHER: &str = "(other)";
const IDLE_MAX_MS: i64 = 24 * 3_600_000;
const TOPICS_PER_ENTRY: usize = 10;
/// One principal gets at most this fraction of the entries and of the topic counters.
const SHARES: usize = 4;
/// A full table is searched for gone clients at most this often.
const SWEEP_INTERVAL_MS: i64 = 1000;
/// A page of reports ends once it has this many clients and topics.
const PAGE_ROWS_MAX: usize = 10_000;

/// Replaces the UUIDs and the trailing digits of a client id with `*`. Libraries number their default ids, so a program that
/// makes many producers would otherwise fill the table.
pub fn id_pattern(client_id: &str) -> String {
    const UUID: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    let fits = |(byte, form): (&u8, &u8)| {
        if *form == b'-' { byte == form } else { byte.is_ascii_hexdigit() }
    };
    let (mut rest, mut pattern) = (shortened(client_id), String::new());
    while let Some(first) = rest.chars().next() {
        let is_uuid = rest.len() >= UUID.len() && rest.as_bytes().iter().zip(UUID).all(fits);
        pattern.push(if is_uuid { '*' } else { first });
        rest = &rest[if is_uuid { UUID.len() } else { first.len_utf8() }..];
    }
    let stem = pattern.trim_end_matches(|it: char| it.is_ascii_digit());
    if stem.len() < pattern.len() { format!("{stem}*") } else { pattern }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClientPage {
    pub clients: Vec<ClientReport>,
    /// The key after which the next page begins. `None` on the last page.
    pub next: Option<ClientKey>,
}

/// What a client can have too many of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excess {
    Connections,
    ProducerIds,
}

#[derive(Debug)]
pub struct ClientTable {
    entries_max: usize,
    series_max: usize,
    topic_budget: Arc<Budget>,
    /// The metrics of the principals beyond `metrics.max.series`.
    other_meters: Arc<Meters>,
    pub(super) uses: Arc<LastUses>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    entries: BTreeMap<ClientKey, Arc<Entry>>,
    /// The principals that have entries.
    users: BTreeMap<Arc<str>, User>,
    /// How many of `users` have their own series.
    named_users: usize,
    next_sweep_ms: i64,
}

#[derive(Debug)]
struct User {
    entries: usize,
    topic_budget: Arc<Budget>,
    meters: Option<Arc<Meters>>,
}

fn other_key(principal: Arc<str>) -> ClientKey {
    ClientKey { principal, client_id: OTHER.to_owned(), ..ClientKey::default() }
}

impl ClientTable {
    pub(in crate::broker) fn new(
        entries_max: usize,
        series_max: usize,
        clock: Arc<ClusterClock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            entries_max,
            series_max,
            topic_budget: Budget::new(entries_max * TOPICS_PER_ENTRY),
            other_meters: Arc::default(),
            uses: Arc::new(LastUses::new(clock)),
            inner: Mutex::default(),
        })
    }

    /// Returns the handle for one connection of `caller`.
    pub fn open(&self, caller: &Caller<'_>) -> Client {
        self.open_at(caller, time::steady_ms())
    }

    pub(super) fn open_at(&self, caller: &Caller<'_>, now_ms: i64) -> Client {
        let (software, version) = caller.software.unwrap_or(("unknown", ""));
        let key = ClientKey {
            principal: shortened(caller.principal).into(),
            client_id: id_pattern(caller.client_id),
            address: caller.address.to_canonical().to_string(),
            listener: caller.listener.to_owned(),
            software: shortened(software).to_owned(),
            software_version: shortened(version).to_owned(),
        };
        let (principal, mut inner) = (key.principal.clone(), self.inner.lock());
        let fits =
            |inner: &Inner| inner.entries.contains_key(&key) || self.has_room(inner, &principal);
        if !fits(&inner) && now_ms >= inner.next_sweep_ms {
            inner.next_sweep_ms = now_ms + SWEEP_INTERVAL_MS;
            self.merge_gone_clients(&mut inner, now_ms);
        }
        let found = match fits(&inner) {
            true => (self.entry(&mut inner, key), false),
            false => (self.other_entry(&mut inner, &principal), true),
        };
        drop(inner);
        Client::open(found, principal, caller, self.uses.clone(), now_ms)
    }

    fn has_room(&self, inner: &Inner, principal: &str) -> bool {
        inner.entries.len() < self.entries_max
            && inner.users.get(principal).is_none_or(|it| it.entries < self.entries_max / SHARES)
    }

    fn entry(&self, inner: &mut Inner, key: ClientKey) -> Arc<Entry> {
        let Inner { entries, users, named_users, .. } = inner;
        let entry = entries.entry(key).or_insert_with_key(|key| {
            let user = users.entry(key.principal.clone()).or_insert_with(|| {
                let is_named = *named_users < self.series_max && &*key.principal != OTHER;
                *named_users += usize::from(is_named);
                let topic_budget = Budget::new(self.entries_max * TOPICS_PER_ENTRY / SHARES);
                User { entries: 0, topic_budget, meters: is_named.then(Arc::default) }
            });
            user.entries += 1;
            Arc::new(Entry {
                meters: user.meters.as_ref().unwrap_or(&self.other_meters).clone(),
                budgets: [self.topic_budget.clone(), user.topic_budget.clone()],
                state: Mutex::default(),
            })
        });
        entry.clone()
    }

    /// The entry `(other)` of a principal that has further entries, or else the one for all principals.
    fn other_entry(&self, inner: &mut Inner, principal: &Arc<str>) -> Arc<Entry> {
        let own = other_key(principal.clone());
        let has_room =
            inner.entries.len() < self.entries_max && inner.users.contains_key(principal);
        let key = if has_room || inner.entries.contains_key(&own) {
            own
        } else {
            other_key(OTHER.into())
        };
        self.entry(inner, key)
    }

    fn remove(inner: &mut Inner, key: &ClientKey) -> Option<Arc<Entry>> {
        let entry = inner.entries.remove(key)?;
        let user = inner.users.get_mut(&key.principal)?;
        user.entries -= 1;
        if user.entries == 0 {
            inner.named_users -= usize::from(user.meters.is_some());
            inner.users.remove(&key.principal);
        }
        Some(entry)
    }

    /// The clients without a connection that were last seen before `since_ms`, with that time.
    fn gone(inner: &Inner, since_ms: i64) -> impl Iterator<Item = (i64, &ClientKey)> {
        let closed = inner.entries.iter().filter(|(_, entry)| Arc::strong_count(entry) == 1);
        closed
            .map(|(key, entry)| (entry.state.lock().last_seen_ms, key))
            .filter(move |it| it.0 < since_ms)
    }

    /// Merges the longest gone of the clients whose principal has no room into `(other)`. Their rates are zero.
    fn merge_gone_clients(&self, inner: &mut Inner, now_ms: i64) {
        let is_in_the_way =
            |key: &ClientKey| key.client_id != OTHER && !self.has_room(inner, &key.principal);
        let mut gone =
            Vec::from_iter(Self::gone(inner, now_ms - WINDOW_MS).filter(|it| is_in_the_way(it.1)));
        gone.sort_unstable_by_key(|it| it.0);
        let oldest = gone.into_iter().take(self.entries_max.div_ceil(10 * SHARES));
        for key in Vec::from_iter(oldest.map(|it| it.1.clone())) {
            let Some(entry) = Self::remove(inner, &key) else { continue };
            let other = self.other_entry(inner, &key.principal);
            let (from, mut to) = (entry.state.lock(), other.state.lock());
            to.last_seen_ms = to.last_seen_ms.max(from.last_seen_ms);
            to.counters
                .totals
                .iter_mut()
                .zip(from.counters.totals)
                .for_each(|(sum, it)| *sum += it);
        }
    }

    /// Forgets the clients that have been gone for a day, and the topics that are gone or that a client has not used for that long.
    pub(super) fn expire(&self, now_ms: i64, exists: impl Fn(crate::types::TopicId) -> bool) {
        let (mut inner, since_ms) = (self.inner.lock(), now_ms - IDLE_MAX_MS);
        for key in Vec::from_iter(Self::gone(&inner, since_ms).map(|it| it.1.clone())) {
            Self::remove(&mut inner, &key);
        }
        inner.entries.values().for_each(|it| it.forget_topics(since_ms, &exists));
    }

    /// Reports the clients whose keys follow `after`.
    pub fn page(&self, after: Option<&ClientKey>) -> ClientPage {
        let (now_ms, wall_ms) = (time::steady_ms(), self.uses.clock.now_ms());
        let (mut page, mut rows) = (ClientPage::default(), 0);
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        for (key, entry) in self.inner.lock().entries.range(range) {
            if rows >= PAGE_ROWS_MAX {
                page.next = page.clients.last().map(|it| it.key.clone());
                break;
            }
            let report = entry.report(key, now_ms, wall_ms);
            rows += 1 + report.topics.len();
            page.clients.push(report);
        }
        page
    }

    /// Describes the client with the most open connections, or the most new producer ids. `None` if no client has any.
    pub fn largest_user(&self, of: Excess) -> Option<String> {
        let inner = self.inner.lock();
        let amounts = inner.entries.iter().map(|(key, entry)| match (of, entry.state.lock()) {
            (Excess::Connections, state) => (state.connections, key),
            (Excess::ProducerIds, state) => {
                (state.counters.totals[Count::NewProducers as usize], key)
            }
        });
        let (_, ClientKey { principal, client_id, address, .. }) =
            amounts.filter(|it| it.0 > 0).max()?;
        let at = if address.is_empty() { String::new() } else { format!(" at {address}") };
        Some(format!("{} with client id {client_id:?}{at}", principal.escape_debug()))
    }

    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut users = vec![(Arc::from(OTHER), self.other_meters.clone())];
        users.extend(
            self.inner
                .lock()
                .users
                .iter()
                .filter_map(|(name, it)| Some((name.clone(), it.meters.clone()?))),
        );
        let families = [
            ("kontiki_user_produced_bytes", "Bytes that a principal produced"),
            ("kontiki_user_fetched_bytes", "Bytes that a principal fetched"),
            ("kontiki_user_new_producers", "Producer ids that a principal began to use"),
        ];
        for (index, (name, help)) in families.into_iter().enumerate() {
            let series = users.iter().map(|(user, meters)| {
                ([("principal", label_value(user))], meters[index].load(Ordering::Relaxed))
            });
            counters(encoder, name, help, series)?;
        }
        Ok(())
    }
}
