//! How the other `dev` commands reach the one that runs the cluster: one line of JSON there, one back.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::getuid;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::layout::DATA_DEFAULT;
use crate::cli::error::Failure;
use crate::types::text::shell_quote;

/// Longest line.
const LINE_MAX: u64 = 1 << 20;
/// The file in the data directory that holds the socket's path, which depends on the supervisor's environment.
const SOCKET_FILE: &str = "socket-path";
/// Names the data directory for commands without `--data`.
pub(super) const DATA_VARIABLE: &str = "KONTIKI_DEV_DATA";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    Status,
    Kill,
    Pause,
    Resume,
    Start,
    Stop,
    Clock,
    DelaySyncs { delay_ms: u64 },
    Down,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) command: Command,
    /// Of the node; `None` for the whole cluster.
    pub(crate) id: Option<i32>,
    /// Of the wall clock, in seconds; for [`Command::Clock`].
    pub(crate) shift_s: i64,
}

impl Request {
    pub(crate) fn new(command: Command, id: Option<i32>) -> Self {
        Self { command, id, shift_s: 0 }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// Why nothing was done.
    pub(crate) refused: Option<String>,
    pub(crate) status: Value,
}

/// A connection, from either side.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: BufReader<UnixStream>,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self { stream: BufReader::new(stream) }
    }

    /// Asks the supervisor, and waits until it has done what it was asked.
    pub(crate) async fn ask(&mut self, request: &Request) -> Result<Reply, Failure> {
        let gone =
            |error| Failure::unreachable(format!("lost the connection to `kontiki dev`: {error}"));
        self.send(request).await.map_err(gone)?;
        self.receive().await.map_err(gone)
    }

    pub(super) fn socket(&self) -> io::Result<PathBuf> {
        let address = self.stream.get_ref().peer_addr()?;
        Ok(address.as_pathname().ok_or(io::ErrorKind::NotFound)?.to_owned())
    }

    /// Where its cluster runs.
    async fn data(&mut self) -> Result<String, Failure> {
        let reply = self.ask(&Request::new(Command::Status, None)).await?;
        Ok(reply.status["data"].as_str().unwrap_or("?").to_owned())
    }

    pub(super) async fn send<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        self.stream.get_mut().write_all(&line).await
    }

    pub(super) async fn receive<T: for<'a> Deserialize<'a>>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        (&mut self.stream).take(LINE_MAX).read_line(&mut line).await?;
        Ok(serde_json::from_str(&line)?)
    }
}

/// Where the supervisor of the cluster with this base port listens.
pub(super) fn socket_path(base_port: u16) -> io::Result<PathBuf> {
    Ok(socket_directory()?.join(format!("dev-{base_port}.sock")))
}

/// A directory that only this user can write to.
fn socket_directory() -> io::Result<PathBuf> {
    /// With a socket's name, this stays within the 104 bytes that macOS allows for its path.
    const LENGTH_MAX: usize = 84;
    let uid = getuid().as_raw();
    let directory = match std::env::var_os("XDG_RUNTIME_DIR").filter(|root| !root.is_empty()) {
        Some(root) if Path::new(&root).is_dir() => PathBuf::from(root).join("kontiki"),
        _ => std::env::temp_dir().join(format!("kontiki-{uid}")),
    };
    let directory = std::path::absolute(directory)?;
    let fits = directory.as_os_str().len() <= LENGTH_MAX;
    let directory = if fits { directory } else { short_directory() };
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    if fs::symlink_metadata(&directory)?.uid() != uid {
        let refused = format!("{} belongs to another user", directory.display());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, refused));
    }
    Ok(directory)
}

/// The socket directory for environments whose temporary directory has too long a path.
fn short_directory() -> PathBuf {
    format!("/tmp/kontiki-{}", getuid().as_raw()).into()
}

/// Listens for other commands, and records the socket's path in `data`. Takes over the socket of a supervisor that is gone.
pub(super) async fn listen(data: &Path, base_port: u16) -> Result<(UnixListener, PathBuf), Failure> {
    let cannot = |error| Failure::refused(format!("cannot open the control socket: {error}"));
    let path = socket_path(base_port).map_err(cannot)?;
    if UnixStream::connect(&path).await.is_ok() {
        return Err(Failure::refused(format!(
            "`kontiki dev` is already running with base port {base_port}; choose another with --base-port"
        )));
    }
    let _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path).map_err(cannot)?;
    fs::write(data.join(SOCKET_FILE), path.as_os_str().as_bytes()).map_err(cannot)?;
    Ok((listener, path))
}

/// Connects to the socket that `data` records.
async fn connect(data: &Path) -> Option<UnixStream> {
    let path = fs::read(data.join(SOCKET_FILE)).ok()?;
    UnixStream::connect(OsStr::from_bytes(&path)).await.ok()
}

/// The supervisor of the cluster in this directory, and never that of another: it may be asked to kill.
pub(crate) async fn find(data: Option<&Path>) -> Result<Connection, Failure> {
    let inherited = std::env::var_os(DATA_VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
    let data = data.or(inherited.as_deref()).unwrap_or(Path::new(DATA_DEFAULT));
    if let Some(stream) = connect(data).await {
        let mut supervisor = Connection::new(stream);
        // Another cluster may have these ports now.
        let runs_in = supervisor.data().await?;
        if data.canonicalize().is_ok_and(|data| data.display().to_string() == runs_in) {
            return Ok(supervisor);
        }
    }
    let others = running().await;
    let data = data.display();
    Err(Failure::unreachable(match &others[..] {
        [] => format!(
            "no cluster runs in {data}; `kontiki dev --data {}` starts one",
            shell_quote(&data.to_string())
        ),
        others => format!(
            "no cluster runs in {data}; select a running one with --data:\n  {}",
            others.join("\n  ")
        ),
    }))
}

/// The control sockets of this user that can be found without a data directory.
fn sockets() -> BTreeSet<PathBuf> {
    let is_own = |it: &PathBuf| fs::symlink_metadata(it).is_ok_and(|it| it.uid() == getuid().as_raw());
    let directories = socket_directory().into_iter().chain([short_directory()]).filter(is_own);
    directories.flat_map(fs::read_dir).flatten().flatten().map(|it| it.path()).collect()
}

/// Where clusters of this user run.
async fn running() -> Vec<String> {
    /// One that is frozen does not answer.
    const ANSWER_MAX: Duration = Duration::from_secs(1);
    let mut running = Vec::new();
    for socket in sockets() {
        if let Ok(stream) = UnixStream::connect(socket).await
            && let Ok(Ok(data)) = timeout(ANSWER_MAX, Connection::new(stream).data()).await
        {
            running.push(data);
        }
    }
    running
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn only_the_cluster_in_the_directory_is_found() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let root = root.path().canonicalize().expect("it is there");
        // No port is taken: the number only names the socket.
        let base_port = 50_000 + u16::try_from(std::process::id() % 10_000).expect("small");
        for name in ["runs", "ended"] {
            fs::create_dir(root.join(name)).expect("new");
        }
        let runs = root.join("runs");
        let (listener, socket) = listen(&runs, base_port).await.expect("nobody else has it");
        fs::copy(runs.join(SOCKET_FILE), root.join("ended").join(SOCKET_FILE)).expect("copied");
        let status = json!({ "data": runs.display().to_string() });
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut asked, status) = (Connection::new(stream), status.clone());
                if asked.receive::<Request>().await.is_ok() {
                    asked.send(&Reply { refused: None, status }).await.expect("it waits");
                }
            }
        });
        find(Some(&runs)).await.expect("it runs");
        let refused = find(Some(&root.join("ended"))).await.expect_err("another one has its ports");
        assert!(format!("{refused:?}").contains(runs.to_str().expect("UTF-8")), "{refused:?}");
        serving.abort();
        fs::remove_file(socket).expect("it was there");
    }
}
