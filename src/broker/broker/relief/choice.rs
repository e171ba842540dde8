//! Chooses what to give up for a log directory that is short of space.

use crate::storage::Lack;

/// The share of the wanted bytes that may stay lacking, so that no small topic goes for the last of them.
const SLACK_SHARE: u64 = 100;

/// Chooses among `candidates`, each with the bytes that it would free, the first ones that end the shortage. All stay
/// if even together they would not help.
pub(super) fn choose<T>(
    lack: Lack,
    candidates: impl IntoIterator<Item = (T, u64)>,
) -> Vec<(T, u64)> {
    let (mut chosen, mut sum) = (Vec::new(), 0);
    for (candidate, size) in candidates.into_iter().filter(|(_, size)| *size > 0) {
        if sum < lack.wanted {
            chosen.push((candidate, size));
            sum += size;
        }
    }
    if sum < lack.least {
        return Vec::new();
    }
    let goal = sum.min(lack.wanted);
    let mut spare = sum - lack.least.max(goal - goal / SLACK_SHARE);
    // The smallest are spared first, and among equals the last.
    chosen.reverse();
    chosen.sort_by_key(|(_, size)| *size);
    chosen.retain(|(_, size)| spare.checked_sub(*size).inspect(|left| spare = *left).is_none());
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// The positions of the chosen among topics of these `sizes`, with a floor of 30 MB.
    fn chosen(free: u64, sizes: &[u64]) -> Vec<usize> {
        let lack = Lack::of(free, 30 * MB).unwrap();
        let mut all =
            Vec::from_iter(choose(lack, sizes.iter().copied().enumerate()).iter().map(|it| it.0));
        all.sort_unstable();
        all
    }

    #[test]
    fn topics_go_only_if_together_they_help_and_only_as_many_as_it_takes() {
        let none: [usize; 0] = [];
        assert_eq!(chosen(15 * MB, &[200]), none);
        assert_eq!(chosen(15 * MB, &[10 * MB]), none, "writes would still be refused");
        assert_eq!(chosen(60 * MB - 1, &[200]), none, "the shortage would be back at once");
        assert_eq!(chosen(35 * MB, &[5 * MB]), none, "most of the shortage would remain");
        assert_eq!(chosen(15 * MB, &[10 * MB, 10 * MB]), [0, 1]);
        assert_eq!(chosen(45 * MB, &[200, 20 * MB, 20 * MB]), [1]);
        assert_eq!(chosen(45 * MB, &[200, 10 * MB, 0]), [1]);
        assert_eq!(chosen(0, &[12 * MB]), [0], "followers can write again");
        assert_eq!(chosen(50 * MB, &[20_000; 2000]), Vec::from_iter(0..495));
    }
}
