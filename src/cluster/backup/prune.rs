//! Chooses the backup generations that `--keep` removes, and checks that the remaining ones are intact.
//!
//! Invariant: an incomplete generation never causes the removal of a complete one, nor of the last whole copy of a
//! partition that it lacks.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::manifest::{DataFile, Manifest, Summary, Topic};
use super::store::Store;
use super::verify::check_file;
use super::{Error, Location, Observer, Result};
use crate::metadata::InternalTopic;

#[derive(Debug, Default)]
pub(super) struct Pruned {
    pub(super) removed: Vec<u32>,
    /// Old generations that are kept, oldest first, each with the topics whose records no later generation has.
    pub(super) spared: Vec<(u32, Vec<String>)>,
}

/// Decides which older backups (generations) must be kept, given what the newer ones lack. Pass each generation to
/// `keeps`, newest first.
#[derive(Debug, Default)]
struct KeepRules {
    /// The number of complete backups seen so far, going from newest to oldest.
    complete: usize,
    /// The partitions that newer backups lack and that no backup seen so far holds in full, as (topic id, partition).
    /// Internal topics go by name instead of id.
    lacking: BTreeSet<(String, Option<i32>)>,
    forgotten: BTreeSet<u32>,
}

impl KeepRules {
    fn keeps(&mut self, manifest: &Manifest, is_newest: bool, keep: usize) -> bool {
        let topics = || manifest.topics.iter();
        let ids: BTreeMap<_, _> = topics().map(|it| (&it.name, &it.id)).collect();
        let gaps = manifest
            .left_out
            .iter()
            .map(|it| (ids.get(&it.topic).copied().unwrap_or(&it.topic).clone(), it.partition));
        let gaps: BTreeSet<_> = gaps.collect();
        let counts: BTreeMap<_, _> = topics().map(|it| (&it.id, it.partitions.len())).collect();
        let has = |(id, number): &(String, Option<i32>)| {
            let index = number.and_then(|it| usize::try_from(it).ok());
            InternalTopic::of_name(id).is_some() || index < counts.get(id).copied()
        };
        let (is_complete, lacked) = (manifest.problem.is_none(), self.lacking.len());
        // An earlier release does not say which partition is damaged.
        if is_complete || !gaps.is_empty() {
            self.lacking.retain(|it| !has(it) || gaps.contains(it));
        }
        let supplies = self.lacking.len() < lacked;
        let is_ahead = self.forgotten.contains(&manifest.generation);
        if is_newest || is_ahead {
            self.lacking.extend(gaps);
        }
        self.forgotten.extend(manifest.forgotten.iter().map(|it| it.generation));
        self.complete += usize::from(is_complete);
        supplies || is_ahead || (is_complete && self.complete <= keep)
    }
}

/// Removes old generations (individual backups). Keeps the `keep` newest, and older ones that hold partitions which
/// those lack. If `spares_dropped`, also keeps the last backup of each topic that later generations no longer contain.
/// If `newest` is given, first verifies the data files that the remaining generations reuse from earlier ones.
pub(super) fn prune(
    store: &mut Store,
    newest: Option<&Manifest>,
    keep: usize,
    spares_dropped: bool,
    observer: &dyn Observer,
) -> Result<Pruned> {
    let (mut pruned, mut needs) = (Pruned::default(), KeepRules::default());
    let mut later_topics = BTreeSet::new();
    let (mut spared_topics, mut removed_topics) = (Vec::<Topic>::new(), BTreeSet::new());
    for (age, &generation) in store.generations().iter().rev().enumerate() {
        let manifest = store.find_manifest(generation)?;
        let is_needed = manifest.as_ref().is_some_and(|it| needs.keeps(it, age == 0, keep));
        let topics = manifest.map(|it| it.topics).unwrap_or_default();
        let ids: Vec<_> = topics.iter().map(|it| it.id.clone()).collect();
        let is_last = |it: &Topic| !later_topics.contains(&it.id) && it.files().next().is_some();
        let last: Vec<_> = topics.into_iter().filter(is_last).collect();
        later_topics.extend(ids.iter().cloned());
        if age < keep.max(1) || is_needed {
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

#[derive(Debug, Serialize)]
pub struct Removal {
    #[serde(flatten)]
    pub summary: Summary,
    /// True if the backup was removed; false in a dry run.
    pub removed: bool,
}

/// Removes a generation other than the newest, and the files that no other needs.
pub fn remove(location: &Location, generation: u32, dry_run: bool) -> Result<Removal> {
    let store = Store::open(location)?;
    let mut store = if dry_run { store } else { store.into_writer()? };
    let summary = store.manifest(store.choose(Some(generation))?)?.summary();
    if store.generations().last() == Some(&generation) {
        return Err(Error::Refused(format!(
            "generation {generation} is the newest, which the next backup builds on; take another backup first"
        )));
    }
    if !dry_run {
        store.prune(&[generation])?;
        store.release_pins()?;
    }
    Ok(Removal { summary, removed: !dry_run })
}

#[cfg(test)]
mod tests {
    use super::super::gaps::Gap;
    use super::super::manifest::Partition;
    use super::*;

    /// Returns which generations pruning keeps. Each entry of `generations`, newest first, lists which of three
    /// partitions it lacks.
    fn needed<const N: usize>(generations: [&[i32]; N]) -> [bool; N] {
        let (mut needs, mut is_newest) = (KeepRules::default(), true);
        generations.map(|lacking| {
            let partitions = vec![Partition::default(); 3];
            let topic = Topic { name: "t".into(), id: "id".into(), partitions, ..Topic::default() };
            let manifest = Manifest {
                topics: vec![topic],
                left_out: lacking.iter().map(|it| Gap::unread("t", *it, "")).collect(),
                problem: lacking.first().map(ToString::to_string),
                ..Manifest::default()
            };
            needs.keeps(&manifest, std::mem::take(&mut is_newest), 1)
        })
    }

    #[test]
    fn a_second_failure_keeps_the_last_whole_copy_of_its_partition() {
        assert_eq!(
            needed([&[0, 1], &[0, 1], &[0], &[0], &[], &[]]),
            [false, false, true, false, true, false]
        );
        assert_eq!(needed([&[], &[0, 1], &[0], &[]]), [true, false, false, false]);
    }
}
