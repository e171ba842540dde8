//! The reviews of changes that need the cluster's state. They include the findings of `service::review`.
//!
//! Invariant: a change needs no permission to read, and no broker but the one that takes it. So a review says what it
//! could not find out, and neither fails nor waits long for it.

mod acls;
mod configs;
mod losses;
mod roles;
mod topics;
mod users;
mod victims;

use std::time::Duration;

use tokio::time::timeout;

pub use self::acls::AclFindings;
pub use self::configs::{ConfigPlan, PlannedConfig};
pub(crate) use self::roles::NO_GROUPS;
pub use self::topics::DeletionPlan;
pub(crate) use self::topics::plan_deletion;
pub use self::users::Remains;
pub(crate) use self::victims::unread_by;
use super::ClusterService;
use super::source::Source;
use crate::protocol::envelope::Sealed;
use crate::service::RequestContext;
use crate::service::review::facts::{Facts, ReadFacts};

/// How long a review waits for each answer when the change follows at once.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long a dry run waits for each answer.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(10);
/// The most topics or groups that one finding names.
const NAMED_MAX: usize = 10;

impl ClusterService {
    /// The facts for a review. They are empty if no broker answers in time.
    pub async fn facts(&self, context: &RequestContext, topic: Option<&str>) -> Facts {
        match &self.source {
            Source::Local { service, .. } => service.review_facts(context, topic),
            Source::Remote(admin) => {
                let call = Sealed::new(&ReadFacts { topic: topic.map(str::to_owned) });
                within(DRY_RUN_TIMEOUT, admin.try_enveloped(&call)).await.unwrap_or_default()
            }
        }
    }
}

/// The answer, unless it is an error or takes longer than `limit`.
async fn within<T>(limit: Duration, asked: impl Future<Output = super::Result<T>>) -> Option<T> {
    timeout(limit, Box::pin(asked)).await.ok()?.ok()
}

/// Joins the first [`NAMED_MAX`] items, and counts the others.
fn listed(mut items: Vec<String>, separator: &str) -> String {
    let others = items.len().saturating_sub(NAMED_MAX);
    items.truncate(NAMED_MAX);
    items.extend((others > 0).then(|| format!("and {others} more")));
    items.join(separator)
}
