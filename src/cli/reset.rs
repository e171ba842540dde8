//! `kontiki quorum reset`: sets a stopped node's metadata aside, so that the node can rejoin the quorum.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::connect::Connect;
use super::error::Failure;
use crate::quorum::repair;

const HELP: &str = "Example:
  kontiki quorum reset /var/lib/kontiki

The old files are kept in DIR/meta/set-aside-N, and partition logs are not touched. The other voters must have an
active controller: reset one node at a time, and never the only voter. To undo it, move the files back.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct ResetArgs {
    /// The directory that contains the node's `meta`: `data.dir`, `metadata.log.dir` or one of `log.dirs`
    dir: PathBuf,
    /// Only check that the directory can be reset
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run(connect: &Connect, args: &ResetArgs) -> Result<(), Failure> {
    const NEXT: &str = "next: start the node with --peers naming the running nodes";
    let aside = repair::reset(&args.dir.join("meta"), args.dry_run);
    let aside = aside.map_err(|error| Failure::refused(error.to_string()))?;
    let aside = aside.map(|path| path.display().to_string());
    let json = json!({ "dry_run": args.dry_run, "set_aside": aside });
    connect.output.print(&json, || match &aside {
        Some(aside) => format!("metadata set aside in {aside}\n{NEXT}"),
        None if args.dry_run => {
            "dry run: the metadata can be reset; nothing was changed".to_owned()
        }
        None => format!("the metadata was already set aside\n{NEXT}"),
    })
}
