//! `kontiki mirror`: lists and resyncs the mirror topics of all cluster links.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::show;
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::warn;
use crate::cli::session::Session;
use crate::cluster::links::views::{LinkView, MirrorView};
use crate::metadata::link::LinkOptions;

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
    #[command(after_help = "Examples:\n  kontiki mirror resync orders\n  kontiki mirror resync \
                            orders --truncate")]
    Resync {
        /// Mirror topics, or prefixes followed by *
        #[arg(required = true)]
        topics: Vec<String>,
        /// Make cut-over topics mirrors again: save and cut off only what was written here
        #[arg(long)]
        truncate: bool,
        /// Their link; needed for a topic that has no mirror
        #[arg(long, value_name = "NAME")]
        link: Option<String>,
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
        MirrorCommand::List { link: Some(name) }
        | MirrorCommand::Resync { link: Some(name), .. } => {
            vec![service.describe_link(context, name).await?]
        }
        _ => service.list_links(context).await?,
    };
    let MirrorCommand::Resync { topics, truncate, dry_run, link } = command else {
        let listed = links
            .iter()
            .flat_map(|link| link.mirrors.iter().map(|mirror| Listed { link: &link.name, mirror }));
        let listed: Vec<_> = listed.collect();
        return output
            .print(&listed, || show::partitions(listed.iter().map(|it| (it.link, it.mirror))));
    };
    let mut by_link = BTreeMap::<&str, Vec<String>>::new();
    for topic in &topics {
        let has_it =
            |link: &&LinkView| link.mirrors.iter().any(|it| LinkOptions::matches(topic, &it.topic));
        let link = match (&Vec::from_iter(links.iter().filter(has_it))[..], &links[..]) {
            (&[link], _) => link,
            ([], [only]) if link.is_some() => only,
            ([], _) => {
                return Err(Failure::refused(format!(
                    "{topic:?} is not a mirror topic; see `kontiki mirror list`, or pass --link"
                )));
            }
            _ => {
                return Err(Failure::refused(format!(
                    "{topic:?} matches topics of several links; pass --link"
                )));
            }
        };
        by_link.entry(&link.name).or_default().push(topic.clone());
    }
    let mut warnings = Vec::new();
    for (link, topics) in by_link {
        warnings.extend(
            Box::pin(service.resync_mirrors(context, link, (topics, truncate), dry_run)).await?.1,
        );
    }
    warn(&warnings);
    let has_logs =
        links.iter().flat_map(|it| &it.mirrors).any(|it| LinkOptions::selects(&topics, &it.topic));
    let text = match dry_run {
        true if truncate || !has_logs => format!("Would mirror {} again.", topics.join(", ")),
        false if truncate || !has_logs => format!("Mirroring {} again.", topics.join(", ")),
        true => format!(
            "Would set the logs of {} aside, and copy from the source again.",
            topics.join(", ")
        ),
        false => format!(
            "Copying {} again. The old logs are in -stray directories; delete those when you no \
             longer need them.",
            topics.join(", ")
        ),
    };
    output.print(
        &serde_json::json!({ "topics": topics, "dry_run": dry_run, "warnings": warnings }),
        || text,
    )
}
