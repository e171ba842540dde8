//! The node's side of `kontiki dev fault`: the node asks its supervisor process which fault, if any, to inject into a
//! request.
//!
//! The supervisor holds the fault rules, so their counts are exact across nodes and survive the kill of a node. A node
//! without a supervisor does nothing here. While no rule is active, a node only checks the size of a flag file.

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

/// How long to wait for the supervisor's answer. A rule may make the supervisor change a leader before it answers.
const ANSWER_MAX: Duration = Duration::from_secs(5);
pub(super) const INJECTED: &str = "injected by `kontiki dev fault`";

/// The socket path and the open flag file of the `kontiki dev` supervisor. Unset if fault injection is not enabled.
static SUPERVISOR: OnceLock<(PathBuf, File)> = OnceLock::new();

/// The attributes of a request that fault rules can match on.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Sighting {
    pub api: String,
    pub client_id: String,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// True for an incremental fetch, which does not name all of its topics.
    pub is_partial: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    LoseAck,
    Error(i16),
    Delay(Duration),
    Disconnect,
    /// Removes the sender of a heartbeat from its group before the heartbeat is served.
    Evict,
}

/// The path of the flag file that belongs to the supervisor's `socket`. The file is empty while no fault rule is
/// active.
pub fn flag_file(socket: &Path) -> PathBuf {
    socket.with_extension("active")
}

/// Enables fault injection for the whole process, with the supervisor that listens on `socket`. Fails if called twice.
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
