//! Starts a node. If its metadata directory is damaged, repairs the directory and
//! starts the node again.

use std::pin::pin;

use tokio::runtime::Builder;

use super::routes::PeerRoutes;
use super::wiring::plan;
use super::{Error, Node};
use crate::config::Config;
use crate::net::tls::watch_stores;
use crate::quorum;
use crate::quorum::repair::{DamagedNode, is_repairable};
use crate::types::log::warn;
use crate::types::tasks::boxed_local;

impl Node {
    /// Like [`Node::start`], but returns `None` if `cancelled` completes before this node
    /// has found its cluster.
    pub(super) fn start_unless(
        config: &Config,
        cancelled: impl Future,
    ) -> Result<Option<Self>, Error> {
        if let Some(warning) = config.check_directories().map_err(std::io::Error::other)? {
            warn!("{warning}");
        }
        let listeners = &config.listeners;
        watch_stores(listeners.tls.all())?;
        listeners.notes().for_each(|note| warn!("{note}"));
        let mut cancelled = pin!(cancelled);
        let damage = match Self::start_once(config, &mut cancelled) {
            Err(Error::Quorum(quorum::Error::Directory(error))) if is_repairable(&error) => error,
            started => return started,
        };
        let peer = &listeners.topology.peer().addresses.advertised;
        let mut seeds = plan(config, &listeners.topology).seeds();
        seeds.retain(|(_, address)| address != peer);
        let node = DamagedNode {
            path: &config.metadata_dir(),
            node_id: config.node_id,
            peer,
            seeds: &seeds,
        };
        let connect = |identity| {
            PeerRoutes::new(&listeners.peers, &listeners.topology, config).peers(identity)
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let repaired = runtime.block_on(boxed_local(async {
            tokio::select! {
                biased; // A node that is told to stop changes nothing.
                _ = &mut cancelled => None,
                repaired = node.repair(damage, connect) => Some(repaired),
            }
        }));
        runtime.shutdown_background();
        let Some(repaired) = repaired else { return Ok(None) };
        repaired.map_err(quorum::Error::from)?;
        Self::start_once(config, cancelled)
    }
}
