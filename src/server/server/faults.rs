//! The node's part of `kontiki dev fault`: it asks its supervisor what is to happen to a request.
//!
//! The supervisor holds the rules, so their counts are exact across nodes and survive a kill. A node that has none does
//! nothing here, and one whose supervisor has no rule only reads the size of a file.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

pub use super::kafka::faults::{GROUP_APIS, OTHER_FAILING_APIS, TOPIC_APIS};
use crate::types::log::warn;

/// A leader change happens before the answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
pub(super) const INJECTED: &str = "injected by `kontiki dev fault`";

/// The supervisor's socket, and its flag file.
static SUPERVISOR: OnceLock<(PathBuf, File)> = OnceLock::new();

/// What rules can select a request by.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Sighting {
    pub api: String,
    pub client_id: String,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// An incremental fetch, which does not name all its topics.
    pub is_partial: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    LoseAck,
    Error(i16),
    Delay(Duration),
    Disconnect,
    /// The member that sends a heartbeat is first removed from its group.
    Evict,
}

/// It is empty while no rule is active.
pub fn flag_file(socket: &Path) -> PathBuf {
    socket.with_extension("active")
}

/// For the whole process.
pub fn enable(socket: PathBuf) -> io::Result<()> {
    let flag = File::open(flag_file(&socket))?;
    SUPERVISOR.set((socket, flag)).map_err(|_| io::ErrorKind::AlreadyExists.into())
}

#[inline]
pub(super) fn are_active() -> bool {
    SUPERVISOR.get().is_some_and(|(_, flag)| flag.metadata().is_ok_and(|it| it.len() > 0))
}

pub(super) async fn effect_on(request: &Sighting) -> Option<Effect> {
    let (socket, _) = SUPERVISOR.get()?;
    let asked = async {
        let (mut stream, mut line) = (UnixStream::connect(socket).await?, String::new());
        stream.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await?;
        BufReader::new(stream).read_line(&mut line).await?;
        io::Result::Ok(serde_json::from_str::<Option<Effect>>(&line)?)
    };
    let answer = timeout(ANSWER_MAX, asked).await.unwrap_or_else(|it| Err(it.into()));
    answer.inspect_err(|error| warn!(%error, "cannot ask `kontiki dev` for faults")).ok()?
}
