//! What the commands learn from a [`Config`], which shows programs nothing.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use super::{Config, Topology};
use crate::logging::Format;
use crate::metadata::config::Durability;
use crate::quorum::{check, peek};
use crate::types::{NodeId, random};

/// The facts about a node that `kontiki config check`, `doctor` and `server` report or act on.
#[derive(Debug)]
pub struct Summary {
    pub node_id: NodeId,
    pub metadata_dir: PathBuf,
    pub log_dirs: Vec<PathBuf>,
    /// `None`: what suits the file system.
    pub log_dirs_min_free: Option<u64>,
    pub durability: Durability,
    pub connections_max: usize,
    pub has_authorizer: bool,
    pub log_format: Format,
    pub topology: Topology,
    /// Every key of [`super::KEYS`] and the other keys that were set, without secrets.
    pub effective: BTreeMap<String, String>,
}

impl Summary {
    pub fn of(config: &Config) -> Self {
        Self {
            node_id: config.node_id,
            metadata_dir: config.metadata_dir(),
            log_dirs: config.broker.log_dirs.clone(),
            log_dirs_min_free: config.broker.log_dirs_min_free,
            durability: config.broker.durability,
            connections_max: config.requests.connections_max,
            has_authorizer: config.access.authorizer.is_some(),
            log_format: config.log_format,
            topology: config.topology().clone(),
            effective: config.texts.effective(config.topology()),
        }
    }
}

/// Runs the checks of a start that follow the loading of the settings, without opening anything. Adds the warnings that
/// a start would log.
pub fn check_start(config: &Config, warnings: &mut Vec<String>) -> Result<(), String> {
    let super::ListenerSettings { topology, tls, sasl, peers, .. } = &config.listeners;
    warnings.extend(
        tls.all().filter_map(|it| Some(format!("{}; replace the key store", it.expiry()?.1))),
    );
    warnings.extend(
        [&tls.notes, &sasl.notes, &peers.notes, &topology.notes].into_iter().flatten().cloned(),
    );
    warnings.extend(config.check_directories()?);
    warnings.extend(config.check_bucket_directory());
    warnings.extend(crate::quorum::migration::warning(&config.metadata_dir()));
    config.check_owners()?;
    config.check_is_alone(stored_member_count(config, warnings))
}

/// The number of members in a copy of the node's metadata. It is read only if the node admits no other, and else 0.
fn stored_member_count(config: &Config, warnings: &mut Vec<String>) -> usize {
    let meta = config.metadata_dir();
    if config.listeners.peers.closed.is_empty() || !peek::was_used(&meta) {
        return 0;
    }
    let scratch = env::temp_dir().join(format!("kontiki-check-{}", random::uuid()));
    let checked = check::check(&meta, &scratch);
    let _ = fs::remove_dir_all(&scratch);
    checked.map(|it| it.member_count).unwrap_or_else(|error| {
        warnings.push(format!(
            "this node starts only if its cluster has no other node, and its metadata cannot be read: {error}"
        ));
        0
    })
}

impl Config {
    /// Fails if this node admits no other node, although its quorum has `member_count` voters and learners.
    pub(crate) fn check_is_alone(&self, member_count: usize) -> Result<(), String> {
        match self.listeners.peers.closed.first().filter(|_| member_count > 1) {
            None => Ok(()),
            Some(name) => Err(format!(
                "this node's cluster has other nodes, but listener {name} does not authenticate them, so any caller \
                 could bypass every ACL; follow docs/securing-a-cluster.md, or add User:ANONYMOUS to super.users if \
                 every such caller is trusted"
            )),
        }
    }
}
