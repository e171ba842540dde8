//! What lies in which log directory, for people and tools.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::log::Move;
use super::log_dir::LogDir;
use super::room::Space;
use crate::types::TopicPartition;

#[derive(Debug, Clone)]
pub struct DescribedDir {
    pub path: PathBuf,
    pub is_offline: bool,
    /// `None` where the disk does not tell.
    pub space: Option<Space>,
    pub logs: Vec<DescribedLog>,
}

#[derive(Debug, Clone)]
pub struct DescribedLog {
    pub name: TopicPartition,
    /// Bytes of its segments.
    pub size: u64,
    /// Of a copy that is to take the place of the log in another directory: records that it lacks.
    pub future_lag: Option<i64>,
}

impl DescribedDir {
    /// A log directory as clients see it: absolute and without a trailing slash. Kafka's tools compare paths as text.
    pub fn reported_path(path: &Path) -> PathBuf {
        std::path::absolute(path).as_deref().unwrap_or(path).components().collect()
    }

    pub(super) fn of<'a>(dir: &LogDir, moves: impl Iterator<Item = &'a Arc<Move>>) -> Self {
        let logs = dir.logs.lock().clone();
        let logs = logs.into_iter().map(|(name, log)| DescribedLog {
            name,
            size: log.size(),
            future_lag: None,
        });
        let futures = moves.filter(|it| std::ptr::eq(&raw const *it.to, dir)).map(|it| {
            let copied = it.end_offset.load(Ordering::Relaxed);
            DescribedLog {
                name: it.log.name().clone(),
                size: it.size.load(Ordering::Relaxed),
                future_lag: Some((it.log.end_offset() - copied).max(0)),
            }
        });
        Self {
            path: Self::reported_path(&dir.path),
            is_offline: dir.offline().is_some(),
            space: Space::of(&dir.path),
            logs: logs.chain(futures).collect(),
        }
    }
}
