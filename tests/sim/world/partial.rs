//! Partial failures: faults under which a node keeps running, but works only in part.

use std::time::Duration;

use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::simulation::with_world;
use kontiki_protocol::types::tasks::sleep;
use kontiki_verify::model::FaultKind;

use super::Cluster;
use super::note;
use crate::nemesis::pick;

/// The largest message that needs no jumbo frame.
const PACKET_SIZE: usize = 1400;

/// A simulated partial failure of one node, with the details that the run's seed has picked.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Partial {
    pub(crate) kind: FaultKind,
    /// If true, a connection attempt that the fault blocks is refused. Otherwise it gets no answer.
    pub(crate) refuses: bool,
    /// The active controller when the fault began.
    controller: Option<NodeId>,
    /// Whether large packets are dropped on their way out, and on their way in.
    drops: (bool, bool),
    sync_ms: u64,
}

impl Cluster {
    pub(crate) fn begin_partial(&self, kind: FaultKind, node: NodeId) {
        let partial = Partial {
            kind,
            refuses: pick(&[true, false]),
            controller: self.controller().map(|it| it.identity().node_id),
            drops: pick(&[(true, false), (false, true), (true, true)]),
            sync_ms: pick(&[400, 400, 2000]),
        };
        note(format!("{node} half works: {partial:?}"));
        self.links.lock().partial.insert(node, partial);
        let group = self.host(node, |host| host.group);
        let Some(group) = group.filter(|_| kind == FaultKind::Stalls) else { return };
        let (cluster, length) = (self.clone(), Duration::from_millis(pick(&[1000, 2000])));
        let stalling = async move {
            let lasts =
                || cluster.links.lock().partial.get(&node).is_some_and(|it| it.kind == kind);
            while lasts() {
                with_world(|world| world.pause(group));
                sleep(length).await;
                if lasts() {
                    with_world(|world| world.resume(group));
                    sleep(Duration::from_secs(2)).await;
                }
            }
        };
        with_world(|world| world.spawn_in(0, stalling));
    }

    pub(crate) fn end_partial(&self, node: NodeId) {
        self.links.lock().partial.remove(&node);
        if let Some(group) = self.host(node, |host| host.group) {
            with_world(|world| world.resume(group));
        }
    }

    /// The fault that cuts the connections which `dialler` opens to `target`.
    pub(crate) fn dial_cut(
        &self,
        dialler: NodeId,
        target: NodeId,
        is_stream: bool,
    ) -> Option<Partial> {
        let links = self.links.lock();
        let outbound = links.partial.get(&dialler).filter(|it| it.kind == FaultKind::NoDialling);
        let inbound = links.partial.get(&target).filter(|it| match it.kind {
            FaultKind::ClosePort => true,
            FaultKind::CutReplication => is_stream,
            FaultKind::NoMetadata => !is_stream && it.controller == Some(dialler),
            _ => false,
        });
        outbound.or(inbound).filter(|_| dialler != target).copied()
    }

    pub(crate) fn is_too_large(&self, from: NodeId, to: NodeId, size: usize) -> bool {
        let links = self.links.lock();
        let drops = |node| {
            links
                .partial
                .get(&node)
                .filter(|it| it.kind == FaultKind::DropLarge)
                .map_or((false, false), |it| it.drops)
        };
        size > PACKET_SIZE && from != to && (drops(from).0 || drops(to).1)
    }

    pub(crate) fn sync_wait(&self, node: NodeId) -> Duration {
        let slow = self
            .links
            .lock()
            .partial
            .get(&node)
            .copied()
            .filter(|it| it.kind == FaultKind::SlowSyncs);
        Duration::from_millis(slow.map_or(0, |it| it.sync_ms))
    }
}
