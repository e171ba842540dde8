//! `kontiki cluster clone`: converts copies of nodes' data directories into a separate cluster with a
//! new id.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::connect::Connect;
use super::error::Failure;
use super::fsck::default_log_dirs;
use super::output::{nodes, table};
use crate::quorum::clone::{ClonePlan, NewPeers};
use crate::types::{HostPort, NodeId, random};

const HELP: &str = "Examples:
  kontiki cluster clone copy/n1 copy/n2 copy/n3 --peers 1@10.0.1.1:9192,2@10.0.1.2:9192,3@10.0.1.3:9192
  kontiki cluster clone /var/lib/kontiki --log-dirs /disk1/k,/disk2/k --peers 1@10.0.1.1:9192 --dry-run

Run it on every copied node with the same --peers: they all get the same new cluster id. Members that --peers
omits leave the quorum. It is safe to repeat. Never run it on the original: a converted node cannot rejoin it.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct CloneArgs {
    /// The directory that contains `meta`, for each copied node on this machine
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// The advertised peer address of every node of the new cluster
    #[arg(long, required = true, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = parse_peer)]
    peers: Vec<(NodeId, HostPort)>,
    /// The copy's `log.dirs`; only with one DIR [default: DIR if it is a log directory, else DIR/logs]
    #[arg(long, value_name = "DIR,...", value_delimiter = ',')]
    log_dirs: Vec<PathBuf>,
    /// Check everything and print the result without changing anything
    #[arg(long)]
    dry_run: bool,
}

fn parse_peer(text: &str) -> Result<(NodeId, HostPort), String> {
    let parsed = text.trim().split_once('@').and_then(|(id, address)| {
        let address = address.parse::<HostPort>().ok().filter(|address| address.port != 0)?;
        Some((NodeId(id.parse().ok()?), address))
    });
    parsed.ok_or_else(|| "expected ID@HOST:PORT".to_owned())
}

pub(super) async fn run(connect: &Connect, args: &CloneArgs) -> Result<(), Failure> {
    let peers: NewPeers = args.peers.iter().cloned().collect();
    if peers.values().collect::<BTreeSet<_>>().len() != args.peers.len() {
        return Err(Failure::usage("--peers lists a node id or an address twice"));
    }
    if !args.log_dirs.is_empty() && args.dirs.len() > 1 {
        return Err(Failure::usage(
            "--log-dirs belongs to one node; run the command once per node",
        ));
    }
    let unchanged = |reason| Failure::refused(format!("{reason}; nothing was changed"));
    let mut plans: Vec<ClonePlan> = Vec::new();
    for dir in &args.dirs {
        let plan = Box::pin(prepare(dir, &args.log_dirs, &peers)).await.map_err(unchanged)?;
        if plans.iter().any(|it| it.source_id != plan.source_id || it.node_id == plan.node_id) {
            let dir = dir.display();
            return Err(unchanged(format!(
                "{dir} repeats a node id or belongs to another cluster"
            )));
        }
        plans.push(plan);
    }
    if !args.dry_run {
        for plan in &plans {
            let executed = plan.execute().await;
            executed
                .map_err(|error| Failure::refused(format!("{error}; run the command again")))?;
        }
    }
    print(connect, args, &peers, &plans)
}

async fn prepare(dir: &Path, log_dirs: &[PathBuf], peers: &NewPeers) -> Result<ClonePlan, String> {
    let default = default_log_dirs(dir);
    if log_dirs.is_empty() && default.iter().any(|dir| dir.is_symlink()) {
        return Err(format!(
            "{} is a symbolic link and may lead to the original; name the copy's log directory with --log-dirs",
            default[0].display()
        ));
    }
    let log_dirs = if log_dirs.is_empty() { &default[..] } else { log_dirs };
    let scratch = std::env::temp_dir().join(format!("kontiki-clone-{}", random::uuid()));
    let made = DirBuilder::new().mode(0o700).create(&scratch);
    made.map_err(|error| format!("cannot create {}: {error}", scratch.display()))?;
    let plan = ClonePlan::prepare(&dir.join("meta"), log_dirs, peers, &scratch).await;
    // A leftover in the temporary directory is no reason to fail.
    let _ = fs::remove_dir_all(&scratch);
    plan.map_err(|error| error.to_string())
}

fn print(
    connect: &Connect,
    args: &CloneArgs,
    peers: &NewPeers,
    plans: &[ClonePlan],
) -> Result<(), Failure> {
    let ClonePlan { source_id, cluster_id, dropped, .. } = &plans[0];
    let rows = || {
        let pairs = plans.iter().zip(&args.dirs);
        pairs.map(|(it, dir)| {
            (it.node_id, peers[&it.node_id].to_string(), dir.display().to_string())
        })
    };
    let converted = rows().map(|(id, peer, dir)| json!({ "id": id, "peer": peer, "dir": dir }));
    let json = json!({
        "source_cluster_id": source_id.to_string(),
        "cluster_id": cluster_id.to_string(),
        "dry_run": args.dry_run,
        "nodes": converted.collect::<Vec<_>>(),
        "dropped": dropped,
    });
    connect.output.print(&json, || {
        let rows = rows().map(|(id, peer, dir)| [id.to_string(), peer, dir]);
        let mut lines = vec![
            format!("original cluster  {source_id}\nnew cluster       {cluster_id}\n"),
            format!("{}\n", table(["id", "peer", "directory"], rows)),
        ];
        if !dropped.is_empty() {
            lines.push(format!(
                "left out: {}; they stay registered as fenced brokers, with the original's addresses, until you unregister them",
                nodes(&dropped.iter().copied().collect::<Vec<_>>())
            ));
        }
        let next = match args.dry_run {
            true => "dry run: nothing was changed",
            false => "next: convert any remaining nodes, then start all of them with these --peers",
        };
        lines.push(next.to_owned());
        lines.join("\n")
    })
}
