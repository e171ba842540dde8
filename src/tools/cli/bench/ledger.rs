//! Detects duplicates among one producer's sequence numbers, which arrive in any order, in bounded memory.

use std::collections::VecDeque;

/// The set of one producer's sequence numbers that a benchmark has received, for detecting duplicates. It is a sliding
/// bitmap that begins at the oldest number not yet received.
#[derive(Debug)]
pub(super) struct Ledger {
    /// The position of `words[0]` in the whole bitmap: its first sequence number divided by 64.
    first: u64,
    words: VecDeque<u64>,
    words_max: usize,
}

impl Ledger {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { first: 0, words: VecDeque::new(), words_max: (bytes_max / 8).max(1) }
    }

    /// Marks `sequence` as received, and returns true if it was not received before. A number that has
    /// fallen out of a full window counts as already received.
    pub(super) fn insert(&mut self, sequence: u64) -> bool {
        let (word, bit) = (sequence / 64, 1 << (sequence % 64));
        let first_min = (word + 1).saturating_sub(self.words_max as u64);
        if first_min > self.first {
            let evicted = usize::try_from(first_min - self.first).unwrap_or(usize::MAX);
            self.words.drain(..evicted.min(self.words.len()));
            self.first = first_min;
        }
        let Some(index) = word.checked_sub(self.first) else { return false };
        let index = usize::try_from(index).expect("below words_max");
        if index >= self.words.len() {
            self.words.resize(index + 1, 0);
        }
        let is_new = self.words[index] & bit == 0;
        self.words[index] |= bit;
        while self.words.front() == Some(&u64::MAX) {
            self.words.pop_front();
            self.first += 1;
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_copy_is_new_in_any_order() {
        let mut ledger = Ledger::new(1024);
        let shuffled = || (0..640).map(|index| index * 77 % 640);
        assert!(shuffled().all(|sequence| ledger.insert(sequence) && !ledger.insert(sequence)));
        assert!(ledger.words.is_empty());
        assert!(!shuffled().any(|sequence| ledger.insert(sequence)));
    }

    #[test]
    fn a_gap_does_not_grow_the_window_beyond_its_bound() {
        let mut ledger = Ledger::new(16);
        for sequence in (1..1000).step_by(2).chain([1 << 47]) {
            assert!(ledger.insert(sequence) && ledger.words.len() <= 2);
        }
        assert!(!ledger.insert(0));
    }
}
