//! The start of a tiered log: which offsets were deleted, and which were only evicted from the local disk.
//!
//! ```text
//! |  deleted  |  in the bucket  |  unlisted  |  local
//!         first_offset                  start_offset
//! ```
//!
//! The partition's `Tier` row in the metadata says what the bucket holds. Metadata can be rolled back, so each log also
//! keeps the newest row that it has seen. Offsets that only this kept row covers are *unlisted*: they cannot be read,
//! and do not count as deleted.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{PartitionLog, TierState};
use crate::metadata::tier::Tier;
use crate::types::Offset;
use crate::types::probes::regressed;

/// What a log itself remembers about its offsets in tiered storage, in case the cluster metadata is rolled back. Its
/// layout must not change: it is stored, and sent to followers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownTier {
    /// Orders two copies of this state; the higher is newer. It is the value that the partition's commit counter in the
    /// metadata (`Tier::generation`) had when its top-level object list was written, or the counter's current value if
    /// no such list has undeleted records.
    pub generation: u64,
    /// The log start offset. Records below it are deleted.
    pub start: Offset,
    /// The end of the tiered records: the offsets `start..end` are in the bucket.
    pub end: Offset,
}

impl KnownTier {
    fn of(row: &Tier) -> Self {
        let written_in = row.live_root().map_or(u64::MAX, |root| root.id.generation);
        Self { generation: written_in.min(row.generation), start: row.start, end: row.end() }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Base {
    pub(super) state: Option<TierState>,
    known: KnownTier,
}

impl Base {
    fn row(&self) -> Tier {
        self.state.map(|it| it.row).unwrap_or_default()
    }

    /// Updates what the log remembers about its records in tiered storage (`known`) from the cluster metadata, unless
    /// the metadata is older. The log start offset never decreases, because a deletion is permanent.
    fn follow_row(&mut self) {
        let row = self.row();
        let start = row.start.max(self.known.start);
        if row.generation >= self.known.generation || regressed!(ForgetEvictions) {
            self.known = KnownTier::of(&row);
        }
        self.known.start = start;
    }

    fn unlisted(&self, local: Offset) -> Option<Range<Offset>> {
        let from = self.row().end().max(self.known.start);
        (from < local.min(self.known.end)).then_some(from..local)
    }

    fn first(&self, local: Offset) -> Offset {
        let row = self.row();
        let has_earlier = row.live_root().is_some() || self.unlisted(local).is_some();
        row.start.max(if has_earlier { self.known.start.min(local) } else { local })
    }
}

impl PartitionLog {
    pub(super) fn change_base(&self, change: impl Fn(&mut Base)) {
        self.base.rcu(|before| {
            let mut base = before.as_deref().copied().unwrap_or_default();
            change(&mut base);
            base.follow_row();
            (base.state.is_some() || base.known != KnownTier::default()).then(|| Arc::new(base))
        });
    }

    /// What this log remembers about its records in tiered storage. `None` if it has never seen tiered state for the
    /// partition.
    pub fn known_tier(&self) -> Option<KnownTier> {
        self.base.load().as_ref().map(|it| it.known).filter(|it| *it != KnownTier::default())
    }

    /// Merges in what the leader or an earlier run of this broker knew about the log's offsets in tiered storage. A
    /// change is persisted in the background.
    pub fn learn_tier(&self, other: KnownTier) {
        let before = self.known_tier();
        self.change_base(|Base { known, .. }| {
            let newer = if other.generation > known.generation { other } else { *known };
            *known = KnownTier { start: other.start.max(known.start), ..newer };
        });
        if self.known_tier() != before {
            self.on_start_moved();
        }
    }

    /// Lowers the remembered log start offset to `start` after the log was truncated below it, because new records may
    /// reuse these offsets.
    pub(super) fn lower_base(&self, start: Offset) {
        self.change_base(|it| it.known.start = it.known.start.min(start));
    }

    /// The offsets that were evicted to tiered storage but that the cluster metadata does not list there, because the
    /// metadata was rolled back.
    pub fn unlisted(&self) -> Option<Range<Offset>> {
        let local = self.start_offset();
        self.base.load().as_ref()?.unlisted(local)
    }

    /// The log start offset that clients and followers see. It includes records that are only in tiered storage.
    #[inline]
    pub fn first_offset(&self) -> Offset {
        let local = self.start_offset();
        self.base.load().as_ref().map_or(local, |it| it.first(local))
    }

    /// The first offset that is read from the local log. Lower offsets are read from tiered storage.
    pub fn local_offset(&self) -> Offset {
        let local = self.start_offset();
        match self.tier().map(|it| it.row) {
            None => local,
            // A complete copy needs no bucket.
            Some(row) if local <= row.start => row.start,
            Some(row) => local.max(row.cleaned),
        }
    }
}
