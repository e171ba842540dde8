//! A node that is started through a shell, so that it can inherit limits and signal dispositions.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use kontiki::client::{Client, NewTopic};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::harness::kafka::Connection;
use crate::harness::{Ports, eventually, kontiki, request};

pub(super) const CLIENTS: u16 = 0;
pub(super) const PEERS: u16 = 1;
pub(super) const ADMIN: u16 = 2;

pub(super) struct Server {
    ports: Ports,
    directory: TempDir,
    /// The node's settings as `key=value`; later entries override earlier ones.
    settings: Vec<String>,
    child: Option<Child>,
}

impl Server {
    pub(super) fn new(settings: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut server =
            Self { ports: Ports::reserve(), directory, settings: Vec::new(), child: None };
        let [clients, peers, admin] = [CLIENTS, PEERS, ADMIN].map(|port| server.address(port));
        server.set(&format!("listeners={clients} peer.listener={peers} admin.listener={admin}"));
        server.set("offsets.topic.num.partitions=3 transaction.state.log.num.partitions=3");
        server.set(&format!("node.id=1 data.dir=data {settings}"));
        server
    }

    /// Starts a single-node cluster after the shell commands of `prelude`, and waits until it is
    /// ready.
    pub(super) async fn start(prelude: &str, settings: &str) -> Self {
        let mut server = Self::new(settings);
        server.launch(prelude);
        server.ready().await;
        server
    }

    /// Configures three nodes as the voters of one cluster, without starting them.
    pub(super) fn three(settings: &str) -> [Self; 3] {
        let mut servers = [1, 2, 3].map(|id| Self::new(&format!("node.id={id} {settings}")));
        let voters = [0, 1, 2].map(|i| format!("{}@{}", i + 1, servers[i].address(PEERS)));
        for server in &mut servers {
            server.set(&format!("controller.quorum.voters={}", voters.join(",")));
        }
        servers
    }

    pub(super) fn set(&mut self, settings: &str) {
        self.settings.extend(settings.split_whitespace().map(str::to_owned));
    }

    /// Runs the shell commands of `prelude`, then the node.
    pub(super) fn launch(&mut self, prelude: &str) {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("{prelude}\nexec \"$@\""), "sh"]);
        command.arg(kontiki().get_program()).args(["server", "--exit-with-parent"]);
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        command.current_dir(self.path("")).env_remove("RUST_LOG").stdin(Stdio::piped());
        command.stderr(File::create(self.path("log")).expect("created"));
        self.child = Some(command.spawn().expect("it starts"));
    }

    /// Runs the node with `hang.c` preloaded, so that a test can make one of its disks hang.
    pub(super) fn launch_with_hangs(&mut self) {
        fs::write(self.path("hang.c"), include_str!("hang.c")).expect("written");
        self.launch(
            "cc -std=c23 -shared -fPIC -o hang.so hang.c -ldl; export LD_PRELOAD=./hang.so",
        );
    }

    pub(super) async fn restart(&mut self, prelude: &str) {
        self.stop(Signal::TERM).await;
        self.launch(prelude);
        self.ready().await;
    }

    pub(super) fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(self.child.as_ref().expect("launched"));
        kill_process(pid, signal).expect("our own child");
    }

    /// Sends `signal`, and asserts that the node exits with code 0 and has logged no error.
    pub(super) async fn stop(&mut self, signal: Signal) {
        self.signal(signal);
        let child = self.child.as_mut().expect("launched");
        let status = eventually("the node exits", || {
            std::future::ready(child.try_wait().expect("our own child").ok_or_else(String::new))
        });
        assert_eq!(status.await.code(), Some(0));
        assert!(!self.log().contains(" ERROR ") && !self.log().contains("panicked"));
    }

    pub(super) fn kill(&mut self) {
        let mut child = self.child.take().expect("launched");
        child.kill().and_then(|()| child.wait()).expect("our own child");
    }

    pub(super) fn address(&self, port: u16) -> String {
        format!("127.0.0.1:{}", self.ports.port(port))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(super) async fn logs(&self, text: &str) {
        let found = || self.log().contains(text).then_some(()).ok_or_else(String::new);
        eventually(text, || async { found() }).await;
    }

    /// Sends a GET to the admin port. Returns the body as `Ok` if the status is 200, and as `Err`
    /// otherwise.
    pub(super) fn get(&self, path: &str) -> Result<String, String> {
        let response = request(self.ports.port(ADMIN), "GET", path, None)?;
        if response.status == 200 { Ok(response.body) } else { Err(response.body) }
    }

    pub(super) async fn ready(&self) {
        eventually("the node is ready", || async { self.get("/readyz") }).await;
    }

    /// Waits until the usage metric of the limit `setting` equals `used`.
    pub(super) async fn uses(&self, setting: &str, used: u64) {
        let line = format!("kontiki_broker_limit_used{{setting=\"{setting}\"}} {used}\n");
        eventually(&line, || async {
            let metrics = self.get("/metrics")?;
            if metrics.contains(&line) { Ok(()) } else { Err(metrics) }
        })
        .await;
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(&[self.address(CLIENTS)]).await.expect("connected")
    }

    pub(super) fn kafka(&self) -> Connection {
        Connection::to(&self.address(CLIENTS))
    }

    pub(super) async fn create_topic(&self, name: &str, partitions: i32) {
        let topic = NewTopic::new(name).partitions(partitions);
        self.client().await.admin().create_topic(topic).await.expect("created");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill().and_then(|()| child.wait());
        }
        if std::thread::panicking() {
            eprintln!("--- log of the node\n{}", self.log());
        }
    }
}
