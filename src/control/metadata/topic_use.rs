//! When clients last read and wrote each topic, and which principals did (`docs/usage.md`).
//!
//! Invariant: merging keeps the latest times, so reports can be repeated and can arrive in any order.

use std::cmp::Reverse;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{TimestampMs, TopicId};

/// The most principals that are remembered for one topic.
pub const USERS_MAX: usize = 16;
/// A broker reports a further use only if it is this much later than the stored one. So after a broker's crash, a stored
/// time can be this much too early.
pub const STORED_PRECISION_MS: i64 = 6 * 3_600_000;

/// The times of the last read and the last write. `None` if there was none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastUse {
    pub read_ms: Option<TimestampMs>,
    pub write_ms: Option<TimestampMs>,
}

impl LastUse {
    pub fn latest_ms(self) -> Option<TimestampMs> {
        self.read_ms.max(self.write_ms)
    }

    fn merge(&mut self, other: Self) {
        self.read_ms = self.read_ms.max(other.read_ms);
        self.write_ms = self.write_ms.max(other.write_ms);
    }

    fn is_news_to(self, known: Self, precision_ms: i64) -> bool {
        let is_later = |own: Option<TimestampMs>, known: Option<TimestampMs>| {
            own > known.map(|it| it.saturating_add(precision_ms))
        };
        is_later(self.read_ms, known.read_ms) || is_later(self.write_ms, known.write_ms)
    }
}

/// The last use of one topic, overall and by principal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses {
    pub last: LastUse,
    /// The latest [`USERS_MAX`] principals.
    pub users: Vec<(Arc<str>, LastUse)>,
    /// True once a principal had to be left out.
    pub has_more_users: bool,
}

impl Uses {
    pub fn add(&mut self, principal: &Arc<str>, used: LastUse) {
        self.last.merge(used);
        match self.users.iter_mut().find(|it| it.0 == *principal) {
            Some((_, known)) => known.merge(used),
            None => self.users.push((principal.clone(), used)),
        }
        if self.users.len() > USERS_MAX {
            self.users.sort_by_key(|it| Reverse(it.1.latest_ms()));
            self.users.pop();
            self.has_more_users = true;
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.last.merge(other.last);
        self.has_more_users |= other.has_more_users;
        for (principal, used) in &other.users {
            self.add(principal, *used);
        }
    }

    /// Whether this has a use that `stored` lacks, or one that is over `precision_ms` later. Principals that `stored` has
    /// no room for do not count, because they would displace each other forever.
    pub fn is_news_to(&self, stored: &Self, precision_ms: i64) -> bool {
        self.last.is_news_to(stored.last, precision_ms)
            || self.users.iter().any(|(principal, used)| {
                let known = stored.users.iter().find(|it| it.0 == *principal);
                known.map_or(!stored.has_more_users, |it| used.is_news_to(it.1, precision_ms))
            })
    }

    /// Replaces times after `now_ms`, which come from a wrong clock.
    pub(crate) fn cap_at(&mut self, now_ms: TimestampMs) {
        for used in self.users.iter_mut().map(|it| &mut it.1).chain([&mut self.last]) {
            used.read_ms = used.read_ms.min(Some(now_ms));
            used.write_ms = used.write_ms.min(Some(now_ms));
        }
    }
}

/// The stored use of a topic. The row stays until the topic is purged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicUse {
    /// When the observation began. Nothing is known about earlier use.
    pub since_ms: TimestampMs,
    pub uses: Uses,
}

impl Message for TopicUse {
    const SCHEMA: Schema = Schema { name: "TopicUse", number: 140, version: 1, level: 8 };
}

impl Row for TopicUse {
    type Key = TopicId;

    fn describe(_: &MetadataImage, _: &TopicId, _: Option<&Self>) -> Option<String> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads(users: std::ops::Range<i64>, at_ms: i64) -> Uses {
        let mut uses = Uses::default();
        for user in users {
            let used = LastUse { read_ms: Some(at_ms + user), write_ms: None };
            uses.add(&format!("User:{user}").into(), used);
        }
        uses
    }

    #[test]
    fn a_first_use_is_news_at_once_and_a_further_one_after_the_precision() {
        let stored = reads(0..2, 1000);
        assert!(!reads(0..2, 1100).is_news_to(&stored, 100));
        assert!(reads(0..1, 1101).is_news_to(&stored, 100));
        assert!(reads(2..3, 0).is_news_to(&stored, 100));
        let mut writes = Uses::default();
        writes.add(&"User:0".into(), LastUse { read_ms: None, write_ms: Some(0) });
        assert!(writes.is_news_to(&stored, 100));
    }

    #[test]
    fn brokers_with_too_many_users_stop_reporting() {
        let (one, other, mut stored) = (reads(0..16, 0), reads(16..32, 0), Uses::default());
        stored.merge(&other);
        stored.merge(&one);
        assert!(!one.is_news_to(&stored, 100) && !other.is_news_to(&stored, 100));
        assert!(stored.has_more_users && stored.users.len() == USERS_MAX);
        assert!(stored.users.iter().all(|it| other.users.contains(it)), "the latest are kept");
    }
}
