//! A queue of deadlines, with at most one deadline per key. It reads no clock: callers pass the
//! current time.

use std::collections::{BTreeMap, BTreeSet};

/// A queue of keys ordered by their deadlines of type `T`. Keys with equal deadlines are ordered by
/// key.
#[derive(Debug)]
pub struct Agenda<K, T> {
    due: BTreeMap<K, T>,
    order: BTreeSet<(T, K)>,
}

impl<K, T> Default for Agenda<K, T> {
    fn default() -> Self {
        Self { due: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Clone, T: Ord + Copy> Agenda<K, T> {
    /// Sets the deadline of `key`, replacing any existing one.
    pub fn set(&mut self, key: &K, due: T) {
        self.remove(key);
        self.due.insert(key.clone(), due);
        self.order.insert((due, key.clone()));
    }

    /// Sets the deadline of `key`, unless it has an earlier one.
    pub fn bring_forward(&mut self, key: &K, due: T) {
        if self.due.get(key).is_none_or(|known| *known > due) {
            self.set(key, due);
        }
    }

    pub fn remove(&mut self, key: &K) {
        if let Some((key, due)) = self.due.remove_entry(key) {
            self.order.remove(&(due, key));
        }
    }

    /// The earliest deadline.
    pub fn next(&self) -> Option<T> {
        self.order.first().map(|(due, _)| *due)
    }

    /// Removes and returns the key with the earliest deadline, if that deadline is at or before
    /// `now`.
    pub fn take_due(&mut self, now: T) -> Option<K> {
        self.next().filter(|due| *due <= now)?;
        self.take_first()
    }

    /// Removes and returns the key with the earliest deadline, whether or not it is due.
    pub fn take_first(&mut self) -> Option<K> {
        let (_, key) = self.order.pop_first()?;
        self.due.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::types::time::now;

    #[test]
    fn each_key_has_one_entry() {
        let start = now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut agenda = Agenda::default();
        agenda.set(&"a", at(5));
        agenda.bring_forward(&"a", at(9));
        agenda.bring_forward(&"b", at(7));
        assert_eq!(agenda.next(), Some(at(5)));
        agenda.bring_forward(&"b", at(3));
        agenda.set(&"a", at(8));
        agenda.set(&"c", at(1));
        agenda.remove(&"c");
        assert_eq!(agenda.take_due(at(2)), None);
        assert_eq!((agenda.take_due(at(8)), agenda.take_due(at(8))), (Some("b"), Some("a")));
        assert_eq!((agenda.take_due(at(99)), agenda.next()), (None, None));
    }

    #[test]
    fn equal_deadlines_expire_in_the_order_of_their_keys() {
        let mut agenda = Agenda::default();
        for (key, due) in [("c", 5), ("a", 5), ("d", 4), ("b", 5), ("e", 6)] {
            agenda.set(&key, due);
        }
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| agenda.take_due(5))), ["d", "a", "b", "c"]);
        assert_eq!(agenda.next(), Some(6));
    }

    #[test]
    fn a_key_that_was_taken_early_has_no_deadline_left() {
        let mut agenda = Agenda::default();
        agenda.set(&"a", 9);
        agenda.set(&"b", 7);
        assert_eq!(agenda.take_first(), Some("b"));
        agenda.bring_forward(&"b", 12);
        assert_eq!((agenda.take_first(), agenda.next()), (Some("a"), Some(12)));
        assert_eq!((agenda.take_first(), agenda.take_first()), (Some("b"), None));
    }
}
