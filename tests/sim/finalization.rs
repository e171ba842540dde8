//! Finalises the newest format level at a drawn moment, in a cluster that was formed at the one before.

use kontiki_control::controller::ControllerRequest;
use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use kontiki_protocol::types::simulation::with_world;

use crate::clients::ask;
use crate::cluster::{Cluster, pause_up_to};

/// Asks until the controller agrees. It refuses while a member with a new disk has not registered.
pub(crate) fn start(cluster: &Cluster) {
    if cluster.plan.is_upgraded {
        return;
    }
    let cluster = cluster.clone();
    let finalizing = async move {
        pause_up_to(cluster.plan.faults * cluster.plan.fault_pause_ms_max / 2).await;
        let request =
            ControllerRequest::FinalizeFormat { level: FORMAT_LEVEL_MAX, validate_only: false };
        while !matches!(ask(&cluster, request.clone()).await, Some(Ok(_))) {
            pause_up_to(300).await;
        }
    };
    with_world(|world| world.spawn_in(0, finalizing));
}

pub(crate) fn is_done(cluster: &Cluster) -> bool {
    let lives = cluster.lives();
    lives.iter().all(|(_, life)| life.quorum().image().format_level() == FORMAT_LEVEL_MAX)
}
