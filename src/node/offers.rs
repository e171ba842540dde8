//! Keeps a connection open to each controller, which the controller can use to call this broker (see `net::offers`).
//! Runs on broker-only nodes with a secured listener.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::routes::PeerRoutes;
use crate::config::Topology;
use crate::net::{PeerServer, Peers};
use crate::types::HostPort;
use crate::types::listener::SecurityProtocol;
use crate::types::log::debug;
use crate::types::roles::Roles;
use crate::types::tasks::boxed;

/// How often the list of controllers is refreshed.
const MEMBERS_INTERVAL: Duration = Duration::from_millis(500);
/// The first pause after a failed attempt to offer a connection; it doubles up to `RETRY_MAX`. A controller that has just
/// started cannot reach this broker until the next attempt.
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// The pause after a controller declines an offered connection. A combined node declines until it
/// restarts, and any controller declines while a duplicate of this node runs.
const DECLINED_PAUSE: Duration = Duration::from_secs(5);

/// Returns true if this node must offer connections to the controllers: it is a broker-only node with a secured controller
/// or inter-broker listener. Without security, a controller can connect by itself.
pub(super) fn are_needed(topology: &Topology) -> bool {
    let mut protocols = topology.controller.iter().chain([&topology.inter_broker]);
    topology.roles == Roles::Broker && protocols.any(|(_, it)| *it != SecurityProtocol::Plaintext)
}

/// Keeps one connection open to each controller, over which that controller can call this broker, and follows changes
/// of the quorum. Never returns. `own` is this node's peer address.
pub(super) async fn run(routes: Arc<PeerRoutes>, peers: Peers, server: PeerServer, own: HostPort) {
    // A set aborts its task when it is dropped.
    let mut tasks = BTreeMap::<HostPort, JoinSet<()>>::new();
    loop {
        let mut controllers = routes.controllers();
        controllers.remove(&own);
        tasks.retain(|address, _| controllers.contains(address));
        for address in controllers {
            tasks.entry(address.clone()).or_insert_with(|| {
                let mut task = JoinSet::new();
                task.spawn(boxed(keep_offering(
                    peers.clone(),
                    server.clone(),
                    address,
                    own.clone(),
                )));
                task
            });
        }
        sleep(MEMBERS_INTERVAL).await;
    }
}

async fn keep_offering(peers: Peers, server: PeerServer, controller: HostPort, own: HostPort) {
    let mut pause = RETRY_MIN;
    loop {
        pause = match server.serve_offered(&peers, &controller, own.clone()).await {
            Ok(true) => RETRY_MIN,
            Ok(false) => DECLINED_PAUSE,
            Err(error) => {
                debug!(%controller, %error, "cannot offer a connection to a controller");
                RETRY_MAX.min(2 * pause)
            }
        };
        sleep(pause).await;
    }
}
