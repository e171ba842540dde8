//! Who uses the cluster and what is about to run out, from the reports of all brokers (`docs/usage.md`).
//!
//! Invariant: what a silent broker might have known is reported as unknown, never as zero or as unused.

mod clients;
mod disks;
mod lag;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use self::clients::ClientListing;
pub(crate) use self::lag::Lags;
pub(crate) use self::topics::last_uses;
pub use self::topics::{UnusedTopics, period_ms};
use crate::service::RequestContext;
use crate::types::TopicId;
use crate::{ClusterService, Result};

impl ClusterService {
    /// The names of the topics that the caller may describe.
    pub(crate) async fn topic_names(
        &self,
        context: &RequestContext,
    ) -> Result<BTreeMap<TopicId, Arc<str>>> {
        let topics = self.visible_metadata(context).await?.topics;
        Ok(topics.values().map(|it| (it.topic_id, it.name.as_str().into())).collect())
    }
}
