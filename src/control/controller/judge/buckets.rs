//! Distinguishes a broker that cannot use the tiered storage bucket from an outage of the bucket itself.
//!
//! Brokers notice the start and the end of an outage at different times. So a broker is at fault only if its checks
//! kept failing while another broker's checks kept passing.

use std::collections::BTreeSet;
use std::time::Duration;

use super::report::BucketChecks;
use super::ruling::Ruling;
use super::symptoms::Views;
use crate::metadata::MetadataImage;
use crate::metadata::tier::BucketFault;
use crate::types::NodeId;
use crate::types::gather::Gather;

/// How long a broker's bucket checks must have failed (or passed again) before it is marked (or unmarked) as faulty, in
/// broker session timeouts. A report may be one session timeout old.
const LASTS: u32 = 4;

fn overlap(one: BucketChecks, other: BucketChecks) -> Duration {
    one.first_age.min(other.first_age).saturating_sub(one.last_age.max(other.last_age))
}

impl Views<'_> {
    fn checks(&self, passed: bool) -> impl Iterator<Item = (NodeId, BucketChecks)> {
        let all = self.brokers().filter_map(|(node, work)| Some((node, work.bucket?)));
        all.filter(move |it| it.1.passed == passed)
    }

    /// The brokers whose last bucket check passed.
    pub(super) fn with_bucket(&self) -> BTreeSet<NodeId> {
        self.checks(true).map(|it| it.0).gather()
    }

    pub(super) fn bucket_ruling(&self, image: &MetadataImage) -> Option<Ruling> {
        let (faults, length) = (image.rows::<BucketFault>(), LASTS * self.session);
        let is_over = |node: &NodeId| {
            image.broker(*node).is_none()
                || self.checks(true).any(|(id, it)| id == *node && overlap(it, it) >= length)
        };
        let is_new = |(node, failed): &(NodeId, BucketChecks)| {
            faults.get(node).is_none()
                && self.checks(true).any(|(_, passed)| overlap(*failed, passed) >= length)
        };
        let ended = faults.keys().find(is_over).map(Ruling::EndBucketFault);
        ended.or_else(|| self.checks(false).find(is_new).map(|it| Ruling::BucketFault(it.0)))
    }
}
