//! Verifies the data files and tiered objects that a restore needs. Damage fails the restore, unless `--partial`
//! limits it to what is readable.

use std::collections::BTreeMap;

use super::borrow::Borrowing;
use super::gaps::{self, Gap};
use super::limits::RequestLimit;
use super::manifest::{Manifest, Partition};
use super::salvage::salvage;
use super::store::Store;
use super::verify::check_file;
use super::{Error, Observer, Result};
use crate::client::Admin;
use crate::metadata::tier::Part;
use crate::record::batches;
use crate::types::TimestampMs;

pub(super) const PARTIAL_ADVICE: &str = "pass --partial to restore what is readable";

pub(super) struct Check<'a> {
    pub(super) store: &'a Store,
    pub(super) limit: RequestLimit,
    pub(super) observer: &'a dyn Observer,
    pub(super) is_partial: bool,
    /// False if all tiered objects must be imported, and none read in place.
    pub(super) may_borrow: bool,
}

/// For each topic, the largest record timestamp in its oldest tiered object.
pub(super) type Ages = BTreeMap<String, TimestampMs>;

impl Check<'_> {
    /// Checks that every tiered object exists, and reads all data that will be imported; a partial restore also reads
    /// the tiered objects that topics will serve directly from the bucket. Records that are lost to damage are added to
    /// `manifest.left_out`.
    pub(super) async fn run(
        &self,
        admin: &Admin,
        manifest: &mut Manifest,
    ) -> Result<(Borrowing, Ages)> {
        let roots = Vec::from_iter(manifest.roots());
        let found =
            if roots.is_empty() { Vec::new() } else { self.store.objects()?.find(roots)? };
        let sound = manifest.roots().zip(&found).find(|it| it.1.is_ok()).map(|it| it.0);
        let sound = sound.filter(|_| self.may_borrow);
        let mut borrowing = Box::pin(Borrowing::decide(admin, manifest, sound)).await?;
        let size = manifest
            .topics
            .iter()
            .map(|it| if self.is_partial { it.size() } else { borrowing.size_of(it) })
            .sum();
        self.observer.begin("verified", Some(size));

        let (mut found, mut ages, mut damage) = (found.into_iter(), Ages::new(), Vec::new());
        for topic in &mut manifest.topics {
            let name = &topic.name;
            let is_compacted =
                topic.retention.get("cleanup.policy").is_some_and(|it| it.contains("compact"));
            for (number, partition) in (0..).zip(&mut topic.partitions) {
                let objects = partition.root.and_then(|_| found.next()).unwrap_or(Ok(Vec::new()));
                let borrows = borrowing.root_of(name, partition).is_some();
                // Its objects may have records of transactions whose markers were not copied.
                let lacks_markers = partition.root.is_some()
                    && !borrows
                    && manifest.left_out.iter().any(|it| it.is_of(name, number));
                let checked = objects.and_then(|all| {
                    let is_unread = lacks_markers || (borrows && !self.is_partial);
                    let read = if is_unread { &[][..] } else { &all };
                    Ok((self.read(number, read, partition)?, all))
                });
                let (largest, objects) = match checked {
                    Ok(checked) if !lacks_markers => checked,
                    Err(Error::Damaged(problem)) if !self.is_partial => {
                        damage.push(Gap::damaged(name, number, problem));
                        continue;
                    }
                    Ok(_) | Err(Error::Damaged(_)) => {
                        let (kept, loss) = salvage(self, (number, partition), is_compacted)?;
                        damage.extend(loss.map(|it| Gap::damaged(name, number, it)));
                        (kept.largest_batch, partition.salvage.insert(kept).objects.clone())
                    }
                    Err(error) => return Err(error),
                };
                self.limit.check_batch(name, largest)?;
                if borrowing.root_of(name, partition).is_some() {
                    borrowing.lenders.extend(objects.iter().map(|it| it.id.cluster_id.to_string()));
                }
                let oldest_ms =
                    objects.iter().map(|it| it.age_base_ms).chain(ages.remove(name)).min();
                ages.extend(oldest_ms.map(|it| (name.clone(), it)));
            }
        }
        if let Some(damage) = gaps::describe(&damage) {
            self.store.check_not_pruned()?;
            if !self.is_partial {
                return Err(Error::Damaged(format!(
                    "{damage}; {PARTIAL_ADVICE}, or look for an intact generation with `kontiki backup verify`"
                )));
            }
        }
        manifest.left_out.extend(damage);
        Ok((borrowing, ages))
    }

    /// Reads and verifies `objects` and the partition's data files. Returns the size of the largest batch.
    fn read(&self, number: i32, objects: &[Part], partition: &Partition) -> Result<usize> {
        let objects = objects.iter().map(|it| check_object(self.store, *it, number, self.observer));
        let files = partition.files.iter().map(|it| check_file(self.store, it, self.observer));
        objects.chain(files).try_fold(0, |largest, size| Ok(size?.max(largest)))
    }
}

/// Reads and verifies one tiered object of partition `number`. Returns the size of its largest batch.
pub(super) fn check_object(
    store: &Store,
    part: Part,
    number: i32,
    observer: &dyn Observer,
) -> Result<usize> {
    let bytes = store.objects()?.read(part, number)?;
    observer.advance(part.size);
    Ok(batches(&bytes).flatten().map(|it| it.header.size).max().unwrap_or(0))
}
