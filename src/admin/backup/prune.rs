//! Chooses the generations that `--keep` removes, and checks that what replaces them is intact.

use std::collections::BTreeSet;

use super::manifest::{DataFile, Manifest, Topic};
use super::store::Store;
use super::verify::check_file;
use super::{Observer, Result};

#[derive(Debug, Default)]
pub(super) struct Pruned {
    pub(super) removed: Vec<u32>,
    /// Old generations that stay, with the topics whose records no later one has. Oldest first.
    pub(super) spared: Vec<(u32, Vec<String>)>,
}

/// Keeps the `keep` newest generations and, if `spares_dropped`, the last one with the records of each dropped topic.
/// With `newest`, it first reads the files that the remaining generations have inherited.
pub(super) fn prune(
    store: &mut Store,
    newest: Option<&Manifest>,
    keep: usize,
    spares_dropped: bool,
    observer: &dyn Observer,
) -> Result<Pruned> {
    let mut pruned = Pruned::default();
    let mut later_topics = BTreeSet::new();
    let (mut spared_topics, mut removed_topics) = (Vec::<Topic>::new(), BTreeSet::new());
    for (age, &generation) in store.generations().iter().rev().enumerate() {
        let topics = store.find_manifest(generation)?.map(|it| it.topics).unwrap_or_default();
        let ids: Vec<_> = topics.iter().map(|it| it.id.clone()).collect();
        let is_last = |it: &Topic| !later_topics.contains(&it.id) && it.files().next().is_some();
        let last: Vec<_> = topics.into_iter().filter(is_last).collect();
        later_topics.extend(ids.iter().cloned());
        if age < keep.max(1) {
            continue;
        }
        if spares_dropped && !last.is_empty() {
            pruned.spared.push((generation, last.iter().map(|it| it.name.clone()).collect()));
            spared_topics.extend(last);
        } else {
            pruned.removed.push(generation);
            removed_topics.extend(ids);
        }
    }
    pruned.removed.reverse();
    pruned.spared.reverse();

    // The generations that go may be the only intact ones.
    if let Some(newest) = newest.filter(|_| !pruned.removed.is_empty()) {
        observer.begin("verified", None);
        let inherited = newest.files().filter(|file| file.generation != newest.generation);
        let replacing = spared_topics.iter().filter(|it| removed_topics.contains(&it.id));
        let check = |file: &DataFile| check_file(store, file, observer).map(drop);
        inherited.chain(replacing.flat_map(Topic::files)).try_for_each(check)?;
    }
    store.prune(&pruned.removed)?;
    Ok(pruned)
}
