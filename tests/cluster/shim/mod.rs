//! Slow or failing disks and a mock resolver for real nodes, through `LD_PRELOAD`. `shim.c` lists the controls.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::Cluster;

#[derive(Debug)]
pub(crate) struct Shim(TempDir);

impl Shim {
    pub(crate) fn build() -> Self {
        let shim = Self(tempfile::tempdir().expect("a temporary directory"));
        let source = shim.0.path().join("shim.c");
        fs::write(&source, include_str!("shim.c")).expect("written");
        let mut cc = Command::new("cc");
        cc.arg(format!("-DSHIM_DIR=\"{}\"", shim.0.path().display()));
        cc.args(["-std=c23", "-shared", "-fPIC", "-o"]).arg(shim.library()).arg(source).arg("-ldl");
        assert!(cc.status().expect("cc is installed").success());
        shim
    }

    pub(crate) fn library(&self) -> PathBuf {
        self.0.path().join("shim.so")
    }

    /// Starts three nodes that know each other by host name. Does not wait for them.
    pub(crate) async fn launch(&self, settings: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::prepare(settings, |_| Vec::new()).await;
        let peers = [1, 2, 3].map(|id| (id, format!("node-{id}.test:{}", cluster.peer_port(id))));
        let voters = peers.each_ref().map(|(id, peer)| format!("{id}@{peer}")).join(",");
        for (id, peer) in peers {
            let node = cluster.node(id);
            node.set("advertised.peer.listener", &peer);
            node.set("controller.quorum.voters", &voters);
            node.preload = Some(self.library());
            node.start();
        }
        cluster
    }

    pub(crate) fn set(&self, control: &str, value: u32) {
        let next = self.0.path().join("next");
        fs::write(&next, value.to_string()).expect("written");
        fs::rename(next, self.0.path().join(control)).expect("renamed");
    }

    pub(crate) fn recorded(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.0.path().join(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}
