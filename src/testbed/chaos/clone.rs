//! The clone fault: a second process that runs on a copy of a node's data, with the same ports on another loopback
//! address.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::ChaosArgs;
use crate::cli::error::Failure;
use crate::client::{Client, Security};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest, Refusal,
};
use crate::dev::{Secrets, Settings, apart};
use crate::net::{Limits, Peers};
use crate::protocol::native::Kind;
use crate::types::{ConfigResource, HostPort};

const HOST: Ipv4Addr = apart::CLONE;
/// Offsets of the peer and admin ports from the client port, as in `kontiki dev`.
const PEER: u16 = 100;
const ADMIN: u16 = 200;
const POLL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct NodeClone<'a> {
    args: &'a ChaosArgs,
    id: u16,
    data: PathBuf,
}

/// The clone's process, which is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct CloneProcess(Child);

impl<'a> NodeClone<'a> {
    pub(super) fn new(args: &'a ChaosArgs, id: i32, data: PathBuf) -> Self {
        Self { args, id: u16::try_from(id).expect("our own nodes are 1 to 9"), data }
    }

    fn address(&self, distance: u16) -> HostPort {
        HostPort { host: HOST.to_string(), port: self.args.base_port + distance + self.id }
    }

    /// Waits until other nodes can connect to the original node.
    pub(super) async fn original_listens(&self) {
        for host in [Ipv4Addr::LOCALHOST, apart::seen_at(self.id)] {
            while TcpStream::connect((host, self.address(PEER).port)).await.is_err() {
                sleep(POLL).await;
            }
        }
    }

    /// Starts the clone's process. It logs to `clone.log`, next to the logs of the nodes.
    pub(super) fn start(&self) -> Result<CloneProcess, Failure> {
        let cannot = |error| Failure::refused(format!("cannot start a clone: {error}"));
        let voter = |id: u16| {
            let host = if id == self.id { HOST } else { apart::seen_at(id) };
            format!("{id}@{host}:{}", self.args.base_port + PEER + id)
        };
        let voters: Vec<String> = (1..=self.args.nodes()).map(voter).collect();
        let own = [
            ("node.id", self.id.to_string()),
            ("controller.quorum.voters", voters.join(",")),
            ("data.dir", self.data.display().to_string()),
            ("listeners", self.address(0).to_string()),
            ("peer.listener", self.address(PEER).to_string()),
            // The proxies between the nodes let only known sources pass.
            ("peer.source.address", apart::comes_from(self.id).to_string()),
            ("admin.listener", self.address(ADMIN).to_string()),
        ];
        let own = own.map(|(key, value)| (key.to_owned(), value));
        let mut settings: Settings = self.args.set.iter().cloned().chain(own).collect();
        let mut command = Command::new(std::env::current_exe().map_err(cannot)?);
        command.args(["server", "--exit-with-parent", "--no-env"]);
        if self.args.secure {
            let secrets = Secrets::of(self.data.parent().expect("the copy lies beside the nodes"));
            secrets.secure_node(self.id, &mut settings);
            command.arg("--config").arg(secrets.server_file());
        }
        for (key, value) in settings {
            command.arg("--set").arg(format!("{key}={value}"));
        }
        let log = self.data.with_file_name("clone.log");
        let log = File::options().create(true).append(true).open(log).map_err(cannot)?;
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).process_group(0);
        command.spawn().map(CloneProcess).map_err(cannot)
    }

    /// Waits until the clone changes the live cluster, and returns a description of the change. Otherwise never
    /// completes.
    pub(super) async fn takeover(&self, live: &Client, security: &Security) -> String {
        let (admin, peers) =
            (live.admin(), Peers::over(security.connector(), None, Limits::DEFAULT));
        let peer = self.address(PEER);
        loop {
            if let Ok(quorum) = admin.quorum_status().await
                && quorum.voters.iter().chain(&quorum.learners).any(|member| member.peer == peer)
            {
                return format!("the clone at {peer} became a member of the live quorum");
            }
            if let Ok(cluster) = admin.describe_cluster().await
                && cluster.brokers.values().any(|broker| broker.endpoints.peer == peer)
            {
                return format!("the clone at {peer} registered with the live cluster");
            }
            if self.commits_a_change(&peers).await {
                return "the live cluster accepted a change that was sent to the clone".to_owned();
            }
            sleep(POLL).await;
        }
    }

    /// Returns true if a config change sent to the clone (a process on a copy of a node's data) is committed, which
    /// only the original cluster's quorum can do. The change affects an unused group.
    async fn commits_a_change(&self, peers: &Peers) -> bool {
        let set = ConfigOperation::Set("50000".to_owned());
        let changes = vec![ConfigChange {
            resource: ConfigResource::Group("chaos-clone".into()),
            operations: vec![("consumer.session.timeout.ms".to_owned(), set)],
        }];
        let request = ControllerRequest::AlterConfigs { changes, validate_only: false };
        let (to, call) = (self.address(0), ControllerCall::new("", request));
        let answer: Result<(Result<ControllerReply, Refusal>, _), _> =
            peers.call(&to, Kind::Controller, &call, Bytes::new(), CALL_TIMEOUT).await;
        matches!(answer, Ok((Ok(_), _)))
    }
}

impl Drop for CloneProcess {
    fn drop(&mut self) {
        // It may have refused to run and ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
