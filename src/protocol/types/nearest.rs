//! "Did you mean ...?": the known word nearest to one that somebody typed.

use strsim::levenshtein;

/// The candidate with the fewest single-letter edits from `word`, ignoring case; `None` when all are too far away to be
/// what was meant (more than a third of the word's letters, and at least two).
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase();
    let edits_max = (word.chars().count() / 3).max(2);
    candidates
        .into_iter()
        .map(|candidate| (levenshtein(&word, &candidate.to_lowercase()), candidate))
        .filter(|(edits, _)| *edits <= edits_max)
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_known_word_is_offered_and_nonsense_is_not() {
        let keys = ["retention.ms", "retention.bytes", "segment.bytes"];
        assert_eq!(nearest("retentoin.ms", keys), Some("retention.ms"));
        assert_eq!(nearest("Segment.Bytes", keys), Some("segment.bytes"));
        assert_eq!(nearest("colour", keys), None);
        assert_eq!(nearest("x", []), None);
    }
}
