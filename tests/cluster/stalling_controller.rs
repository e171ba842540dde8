//! Tests an active controller that runs only half of the time, as under a CPU limit.

use std::time::Duration;

use tokio::time::sleep;

use crate::harness::Cluster;
use crate::operations::command;

/// The length of each pause: just over half a broker session, and too short to raise the condition
/// `node-stalling`.
const PAUSE: Duration = Duration::from_millis(400);
const PAUSES_MAX: usize = 25;

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_that_keeps_pausing_fences_a_frozen_broker() {
    // The pauses must not start an election.
    let timeouts = [("controller.quorum.election.timeout.ms", "2000")];
    let mut cluster = Cluster::start_with(&timeouts).await;
    let frozen = cluster.grow_with(&timeouts).await;
    let controller = cluster.controller().await;
    let other = controller % 3 + 1;
    command(&cluster, &format!("topic create t --assign 0={frozen},{other}"));
    cluster.pause(frozen);
    let fenced = format!("fencing a broker node_id={frozen}");
    for _ in 0..PAUSES_MAX {
        cluster.pause(controller);
        sleep(PAUSE).await;
        cluster.resume(controller);
        sleep(PAUSE).await;
        if cluster.node(controller).log().contains(&fenced) {
            assert_eq!(cluster.other_leader("t", 0, &[frozen]).await, other);
            return;
        }
    }
    panic!("broker {frozen} is not fenced after {PAUSES_MAX} pauses");
}
