//! `kontiki mirror`: the mirror topics of all links.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::show;
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::session::Session;
use crate::service::cluster::links::views::MirrorView;

/// List the mirror topics of cluster links, and copy a failed one again
#[derive(Debug, Args)]
pub(in crate::cli) struct MirrorArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Debug, Subcommand)]
enum MirrorCommand {
    /// List mirror partitions with their state and lag
    #[command(after_help = "Example:\n  kontiki mirror list --link old")]
    List {
        /// Only those of this link
        #[arg(long, value_name = "NAME")]
        link: Option<String>,
    },
    /// Set a mirror topic's logs aside as -stray directories, and copy it again from the source
    #[command(after_help = "Example:\n  kontiki mirror resync orders")]
    Resync {
        /// Mirror topics
        #[arg(required = true)]
        topics: Vec<String>,
        /// Check without changing anything
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Serialize)]
struct Listed<'a> {
    link: &'a str,
    #[serde(flatten)]
    mirror: &'a MirrorView,
}

pub(in crate::cli) async fn run(
    MirrorArgs { connect, command }: MirrorArgs,
) -> Result<(), Failure> {
    let Session { service, context, output } = &Session::open(&connect).await?;
    let links = match &command {
        MirrorCommand::List { link: Some(name) } => {
            vec![service.describe_link(context, name).await?]
        }
        _ => service.list_links(context).await?,
    };
    let MirrorCommand::Resync { topics, dry_run } = command else {
        let listed = links
            .iter()
            .flat_map(|link| link.mirrors.iter().map(|mirror| Listed { link: &link.name, mirror }));
        let listed: Vec<_> = listed.collect();
        return output
            .print(&listed, || show::partitions(listed.iter().map(|it| (it.link, it.mirror))));
    };
    let mut by_link = BTreeMap::<&str, Vec<String>>::new();
    for topic in &topics {
        let link = links.iter().find(|link| link.mirrors.iter().any(|it| it.topic == *topic));
        let link = link.ok_or_else(|| {
            Failure::refused(format!("{topic:?} is not a mirror topic; see `kontiki mirror list`"))
        })?;
        by_link.entry(&link.name).or_default().push(topic.clone());
    }
    for (link, topics) in by_link {
        Box::pin(service.resync_mirrors(context, link, topics, dry_run)).await?;
    }
    let text = match dry_run {
        true => format!(
            "Would set the logs of {} aside, and copy from the source again.",
            topics.join(", ")
        ),
        false => format!(
            "Copying {} again. The old logs are in -stray directories; delete those when you no longer need them.",
            topics.join(", ")
        ),
    };
    output.print(&serde_json::json!({ "topics": topics, "dry_run": dry_run }), || text)
}
