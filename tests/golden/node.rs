//! A node of this build in a temporary directory, which may begin as a copy of a golden one.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::harness::{Node, Ports, eventually, kontiki, request};
use crate::{files_under, repository};

pub(crate) struct GoldenNode {
    node: Node,
    pub(crate) address: String,
    pub(crate) peer_address: String,
    /// A reserved address for a second listener.
    pub(crate) spare_address: String,
    ports: Ports,
    directory: TempDir,
}

impl GoldenNode {
    /// Configures a node with an empty data directory, without starting it.
    pub(crate) fn empty(id: i32) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let ports = Ports::reserve();
        let [address, peer_address, admin_address, spare_address] =
            [0, 1, 2, 3].map(|index| format!("127.0.0.1:{}", ports.port(index)));
        let settings = [
            ("node.id", id.to_string()),
            ("data.dir", directory.path().join("data").display().to_string()),
            ("listeners", address.clone()),
            ("peer.listener", peer_address.clone()),
            ("admin.listener", admin_address),
            // The directories age, and their offsets must not expire.
            ("offsets.retention.minutes", i32::MAX.to_string()),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value)).into();
        let node = Node::new(settings, &directory.path().join("log"));
        Self { node, address, peer_address, spare_address, ports, directory }
    }

    /// Configures node 2 on a copy of `tests/golden/LEVEL/data`, without starting it.
    pub(crate) fn of(level: &str) -> Self {
        let golden = Self::empty(2);
        golden.copy(level, "data");
        golden
    }

    /// Copies a golden directory, and returns the path of the copy.
    pub(crate) fn copy(&self, level: &str, name: &str) -> PathBuf {
        let golden = repository().join("tests/golden").join(level);
        for file in files_under(&golden.join(name)) {
            let copy = self.path(file.strip_prefix(&golden).expect("inside"));
            fs::create_dir_all(copy.parent().expect("a parent")).expect("created");
            fs::copy(file, copy).expect("copied");
        }
        self.path(name)
    }

    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.node.set(key, value);
    }

    pub(crate) async fn start(&mut self) {
        self.node.start();
        eventually("the node is ready", || {
            assert!(self.node.is_running(), "{}", self.node.log());
            let ready = request(self.ports.port(2), "GET", "/readyz", None);
            let is_ready = ready.is_ok_and(|response| response.status == 200);
            std::future::ready(if is_ready { Ok(()) } else { Err(self.node.log()) })
        })
        .await;
    }

    /// The JSON that the admin listener answers at `path`.
    pub(crate) fn get(&self, path: &str) -> Result<serde_json::Value, String> {
        Ok(request(self.ports.port(2), "GET", path, None)?.json())
    }

    pub(crate) async fn stop(&mut self) {
        let exit = self.node.stop().await;
        assert!(exit.status.success() && !exit.log.contains(" ERROR "), "{}", exit.log);
    }

    /// The output of `kontiki config check` for this node's directory.
    pub(crate) fn check_config(&self) -> String {
        let arguments =
            ["config", "check", "--node-id", "2", "--data", self.node.setting("data.dir")];
        let output = kontiki().args(arguments).output().expect("the binary starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn assert_fsck_is_clean(&self) {
        let output = kontiki().args(["fsck", self.node.setting("data.dir")]).output();
        let output = output.expect("the binary starts");
        assert!(output.status.success(), "{output:?}");
    }
}
