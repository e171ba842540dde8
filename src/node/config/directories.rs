//! Where a node keeps its metadata, and which directories it must not start on.
//!
//! The metadata is the directory `meta` in the node's *home*: `metadata.log.dir`, else `data.dir`, else a log directory.
//! Nodes of the first release that set only `log.dirs` have the default `data.dir` as their home, and keep it.
//!
//! Invariant: nothing here writes.

use std::path::{Path, PathBuf};

use super::keys::{ACCEPT_LOST_DIRS, CLUSTER_ID, DATA_DIR, LOG_DIRS, METADATA_DIR, TIER_URL};
use super::{Config, Reader};
use crate::metadata::config::list_items;
use crate::net::bucket::Location;
use crate::quorum::peek;
use crate::storage::Owner;
use crate::storage::origin::{META, find_owner, refuse_kafka};
use crate::types::NodeId;
use crate::types::roles::Roles;

const DEFAULT_HOME: &str = "kontiki-data";

impl Reader<'_> {
    /// Returns the node's home directory, which holds the metadata, and its log directories.
    pub(super) fn directories(&self, node_id: NodeId) -> (PathBuf, Vec<PathBuf>) {
        let data_dir = self.set.get(DATA_DIR).map(PathBuf::from);
        let stated = Some(self.text(METADATA_DIR)).filter(|it| !it.is_empty()).map(PathBuf::from);
        let log_dirs: Vec<PathBuf> = list_items(self.text(LOG_DIRS)).map(Into::into).collect();
        if !log_dirs.is_empty() {
            let home = stated.or(data_dir).unwrap_or_else(|| find_home(node_id, &log_dirs));
            return (home, log_dirs);
        }
        let default = PathBuf::from(DEFAULT_HOME);
        let has_logs = || find_owner(&default.join("logs")).is_some_and(|it| it.node_id == node_id);
        let root = data_dir.or_else(|| stated.clone().filter(|_| !has_logs())).unwrap_or(default);
        let logs = root.join("logs");
        (stated.unwrap_or(root), vec![logs])
    }

    /// Whether this node has formed or joined a cluster before.
    pub(super) fn has_cluster(&self, node_id: NodeId) -> bool {
        metadata_owner(&self.directories(node_id).0).is_some()
    }
}

pub(super) fn names_directory(value: &str) -> bool {
    list_items(value).next().is_some()
}

fn has_metadata(home: &Path) -> bool {
    peek::was_used(&home.join(META))
}

fn metadata_owner(home: &Path) -> Option<Owner> {
    let (node_id, cluster_id) = peek::identity(&home.join(META))?;
    Some(Owner { node_id, cluster_id: cluster_id? })
}

/// Chooses the home directory when only `log.dirs` is set: a log directory that has metadata, else the default home if
/// it belongs to this node, else the first log directory. `log_dirs` must not be empty.
fn find_home(node_id: NodeId, log_dirs: &[PathBuf]) -> PathBuf {
    if let Some(home) = log_dirs.iter().find(|dir| has_metadata(dir)) {
        return home.clone();
    }
    let meta = Path::new(DEFAULT_HOME).join(META);
    let is_ours = match (peek::identity(&meta), log_dirs.iter().find_map(|dir| find_owner(dir))) {
        (Some((node_id, Some(cluster_id))), Some(logs)) => logs == Owner { cluster_id, node_id },
        (Some((found, _)), _) => found == node_id,
        // Damaged, reset or emptied: the quorum's own checks deal with these.
        (None, Some(_)) => meta.is_dir(),
        (None, None) => peek::was_used(&meta),
    };
    if is_ours { DEFAULT_HOME.into() } else { log_dirs[0].clone() }
}

impl Config {
    pub(crate) fn metadata_dir(&self) -> PathBuf {
        self.data_dir.join(META)
    }

    /// Whether `metadata.log.dir` is set, and is none of the log directories.
    pub(crate) fn has_separate_metadata(&self) -> bool {
        self.texts.is_set(METADATA_DIR) && !self.broker.log_dirs.contains(&self.data_dir)
    }

    /// Returns a warning if the tiered storage bucket is a local directory that does not exist. The node still starts.
    pub(crate) fn check_bucket_directory(&self) -> Option<String> {
        let Location::Directory(path) = self.broker.bucket.as_ref()? else {
            return None;
        };
        (!path.is_dir()).then(|| {
            format!("{TIER_URL}: {} is not a directory; create or mount it", path.display())
        })
    }

    /// Fails if a directory holds Apache Kafka's data, or if an existing node would start with empty metadata by
    /// mistake. Returns a warning if it starts with empty metadata on purpose.
    pub(crate) fn check_directories(&self) -> Result<Option<String>, String> {
        let is_new = !has_metadata(&self.data_dir);
        // With cluster.id, Kafka's directories may carry this node's ids.
        let ours = metadata_owner(&self.data_dir).filter(|_| !self.texts.is_set(CLUSTER_ID));
        for dir in self.broker.log_dirs.iter().chain(is_new.then_some(&self.data_dir)) {
            refuse_kafka(dir, ours)?;
        }
        let logs = self.broker.log_dirs.iter().find_map(|dir| Some((dir, find_owner(dir)?)));
        let meta = self.metadata_dir();
        let here = meta.display();
        if let Some(home) = self.find_other_home(logs.map(|(_, owner)| owner)) {
            let is_default = home == Path::new(DEFAULT_HOME);
            let (there, home) = (home.join(META).display().to_string(), home.display());
            if is_new {
                return Err(format!(
                    "the metadata of this node is in {there}, not in {here}; move that directory, or set \
                     {METADATA_DIR}={home}"
                ));
            }
            if !self.texts.is_set(METADATA_DIR) && !self.texts.is_set(DATA_DIR) {
                let condition = match is_default {
                    true => {
                        "the first release was the last to run on these log directories".to_owned()
                    }
                    false => format!("{there} was the last in use with these log directories"),
                };
                return Err(format!(
                    "both {here} and {there} hold metadata. If {condition}, set {METADATA_DIR}={home}; \
                     otherwise set {METADATA_DIR}={}",
                    self.data_dir.display()
                ));
            }
        }
        let Some((dir, owner)) = logs.filter(|_| is_new) else { return Ok(None) };
        let missing = format!(
            "{} belongs to node {} of cluster {}, but there is no metadata in {here}",
            dir.display(),
            owner.node_id,
            owner.cluster_id
        );
        // An emptied data.dir is the documented way to replace a metadata disk.
        let is_data_dir = !self.texts.is_set(METADATA_DIR)
            && (self.texts.is_set(DATA_DIR) || !self.broker.log_dirs.contains(&self.data_dir));
        if is_data_dir || self.broker.accepts_lost_dirs || meta.is_dir() {
            return Ok(Some(format!("{missing}; starting with empty metadata")));
        }
        Err(format!(
            "{missing}. Mount its disk, or set {METADATA_DIR} to the directory that contains `{META}` (earlier \
             releases used {DEFAULT_HOME} in their working directory). If the metadata is lost, start once with \
             {ACCEPT_LOST_DIRS}=true to fetch it from the other nodes"
        ))
    }

    /// Finds a directory, other than the configured one, that holds this node's metadata. The default `data.dir` counts
    /// only if its cluster id and node id equal `logs`, the ids stored in the log directories, because the working
    /// directory may hold an unrelated node's metadata.
    fn find_other_home(&self, logs: Option<Owner>) -> Option<&Path> {
        let default = Some(Path::new(DEFAULT_HOME));
        let default = default.filter(|home| logs.is_some() && metadata_owner(home) == logs);
        // A start without log.dirs leaves a complete second node there, with the same ids.
        let default =
            default.filter(|home| !(has_metadata(&self.data_dir) && self.has_other_logs(home)));
        let is_displaced = self.texts.is_set(DATA_DIR) && self.texts.is_set(METADATA_DIR);
        let data_dir = self.texts.explicit.get(DATA_DIR).filter(|_| is_displaced).map(Path::new);
        let own = self.metadata_dir().canonicalize().ok();
        let mut homes =
            self.broker.log_dirs.iter().map(PathBuf::as_path).chain(data_dir).chain(default);
        homes.find(|home| has_metadata(home) && home.join(META).canonicalize().ok() != own)
    }

    /// Whether `home/logs` is a node's log directory that this configuration does not use.
    fn has_other_logs(&self, home: &Path) -> bool {
        let Ok(logs) = home.join("logs").canonicalize() else { return false };
        let mut used = self.broker.log_dirs.iter().filter_map(|dir| dir.canonicalize().ok());
        find_owner(&logs).is_some() && !used.any(|dir| dir == logs)
    }

    /// A warning if no setting names a directory.
    pub(super) fn default_directory_warning(&self) -> Option<String> {
        let set = &self.texts.explicit;
        let is_given = |key: &str| set.get(key).is_some_and(|value| names_directory(value));
        if [LOG_DIRS, DATA_DIR, METADATA_DIR].into_iter().any(is_given) {
            return None;
        }
        let home = std::env::current_dir().unwrap_or_default().join(&self.data_dir);
        Some(format!(
            "no data directory is configured: using {}, which a start from another working directory will not \
             find; set {DATA_DIR} to that path to keep it, or {LOG_DIRS} if this node's data is elsewhere",
            home.display()
        ))
    }

    /// Checks, without opening them, that the metadata and log directories belong to this node and cluster. It reports
    /// the errors that a start would meet.
    pub(crate) fn check_owners(&self) -> Result<(), String> {
        let meta = self.metadata_dir();
        if let Some(file) = meta.ancestors().find(|path| path.exists() && !path.is_dir()) {
            return Err(format!("{} is not a directory", file.display()));
        }
        let identity = peek::identity(&meta);
        if let Some((found, _)) = identity.filter(|(found, _)| *found != self.node_id) {
            return Err(format!(
                "{} belongs to node {found}, not {}",
                meta.display(),
                self.node_id
            ));
        }
        let cluster = identity.and_then(|(_, cluster_id)| cluster_id);
        let topology = self.topology();
        if let Some((found, configured)) = cluster.zip(topology.quorum.cluster_id)
            && found != configured
        {
            let meta = meta.display();
            return Err(format!(
                "{CLUSTER_ID} is {configured}, but {meta} belongs to cluster {found}"
            ));
        }
        for dir in self.broker.log_dirs.iter().filter(|_| topology.roles != Roles::Controller) {
            if let Some(Owner { cluster_id, node_id }) = find_owner(dir)
                && (node_id != self.node_id || cluster.is_some_and(|ours| ours != cluster_id))
            {
                let dir = dir.display();
                return Err(format!("{dir} belongs to node {node_id} of cluster {cluster_id}"));
            }
        }
        Ok(())
    }
}
