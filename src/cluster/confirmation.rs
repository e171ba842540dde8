//! Checks that a change which takes access away has reached every live broker.
//!
//! The node that takes a change waits for the others only briefly, and not at all for a demoted one.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::ClusterService;
use crate::controller::ControllerRequest;
use crate::protocol::envelope::Sealed;
use crate::service::RequestContext;
use crate::service::revocation::HasApplied;
use crate::types::text::nodes;

const TIMEOUT: Duration = Duration::from_secs(3);

impl ClusterService {
    /// A warning if a live broker does not confirm that it has applied all changes so far. `None` also if the caller can no
    /// longer ask, as after it has deleted itself.
    pub async fn unconfirmed(&self, context: &RequestContext) -> Option<String> {
        let current = async {
            let reply =
                self.source.submit(context, ControllerRequest::read_barrier()).await.ok()?;
            let index = reply.index()?;
            let admin = self.source.admin().await.ok()?;
            Some((admin, admin.refresh().await.ok()?, Sealed::new(&HasApplied { index })))
        };
        let (admin, view, call) = timeout(TIMEOUT, Box::pin(current)).await.ok()??;
        let live = Vec::from_iter(view.brokers.values().filter(|it| !it.fenced));
        let ask = |address| timeout(TIMEOUT, Box::pin(admin.call_enveloped_at(address, &call)));
        let answers = join_all(live.iter().map(|it| ask(&it.endpoints.client))).await;
        let is_behind = |answer| !matches!(answer, Ok(Ok(Ok(true))));
        let behind = live
            .iter()
            .zip(answers)
            .filter_map(|(it, answer)| is_behind(answer).then_some(it.node_id));
        let behind = Vec::from_iter(behind);
        (!behind.is_empty()).then(|| {
            format!(
                "these brokers have not confirmed the change, and may allow the old access until they have it: {}; see `kontiki cluster status`",
                nodes(&behind)
            )
        })
    }
}
