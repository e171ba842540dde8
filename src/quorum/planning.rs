//! Moves the controller's handling of requests that may change every partition to a separate thread, because the
//! controller shares its own thread with Raft.
//!
//! Invariant: no metadata batch is proposed meanwhile, so the resulting changes are applied to the image from which
//! they were computed.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::recent_writes::RecentWrites;
use crate::controller::{
    ControllerCall, ControllerRequest, DecisionContext, DecisionRequest, OperationRequest, Planned,
    Turn,
};
use crate::metadata::MetadataImage;
use crate::types::{NodeId, tasks};

/// The partition count from which a request that may change every partition is handled on a separate thread. A pass
/// over fewer partitions takes only milliseconds.
const PARTITIONS_MIN: usize = 20_000;

/// Visits every topic, so a turn asks only once.
pub(super) fn is_large(image: &MetadataImage) -> bool {
    image.topics.values().map(|topic| topic.partitions.len()).sum::<usize>() >= PARTITIONS_MIN
}

pub(super) fn takes_long(request: &DecisionRequest, is_large: impl FnOnce() -> bool) -> bool {
    use ControllerRequest as R;
    let is_sweep = match request {
        // Planning looks at each partition many times.
        DecisionRequest::Call(ControllerCall {
            request: R::Operation(OperationRequest::Start(_)),
            ..
        }) => return true,
        DecisionRequest::Call(call) => matches!(
            call.request,
            R::RegisterBroker(_)
                | R::UnregisterBroker { .. }
                | R::Drain { .. }
                | R::AlterConfigs { .. }
                | R::ReportOffline(_)
                | R::ElectLeaders { .. }
                | R::ElectUnclean { .. }
                | R::Reassign { .. }
                | R::Operation(_)
                | R::Numbered(_)
        ),
        DecisionRequest::ElectPreferred { .. } => false,
        _ => true,
    };
    is_sweep && is_large()
}

pub(super) fn begin(
    image: Arc<MetadataImage>,
    context: DecisionContext<'_>,
    members: BTreeSet<NodeId>,
    request: DecisionRequest,
    writes: Option<Arc<RecentWrites>>,
) -> oneshot::Receiver<Planned> {
    let DecisionContext { now_ms, seed, .. } = context;
    let (liveness, defaults) = (context.liveness.sessions(), context.defaults.clone());
    let (sender, planned) = oneshot::channel();
    tasks::spawn_blocking(move || {
        let context = DecisionContext { now_ms, seed, liveness: &liveness, defaults: &defaults };
        let written = || writes.map(|writes| writes.partitions()).unwrap_or_default();
        // A controller that was deposed meanwhile does not listen.
        let _ =
            sender.send(Turn::begin(&image, context).with_members(members).plan(&request, written));
    });
    planned
}
