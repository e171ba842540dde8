//! `kontiki topic list --deleted`, `undelete` and `purge`.

use clap::{ArgGroup, Args};

use crate::cli::error::Failure;
use crate::cli::output::{count, or_unknown, say, table};
use crate::cli::review::reviewed;
use crate::cli::session::Session;
use crate::cli::utc::utc;
use crate::client::{StartAt, moment};
use crate::cluster::deleted::{Selection, UndeleteRequest};
use crate::cluster::deletion::TopicDeletion;
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::types::TopicId;
use crate::types::units::{Size, with_unit};

#[derive(Debug, Args)]
struct SelectionArgs {
    /// Names that the topics had
    names: Vec<String>,
    /// The topic with this id, as `topic list --deleted` shows it
    #[arg(long, allow_hyphen_values = true)]
    id: Option<TopicId>,
    /// Only topics deleted since this time: 2026-03-14T15:09:26Z, or an age (10m, 2h)
    #[arg(long, value_name = "TIME")]
    since: Option<moment::From>,
}

impl SelectionArgs {
    fn parse(self, allows_namesakes: bool) -> Result<Selection, Failure> {
        let since_ms = match self.since {
            None => None,
            Some(moment::From(StartAt::Time(ms))) => Some(ms),
            Some(_) => return Err(Failure::usage("--since takes a time or an age, such as 1h")),
        };
        Ok(Selection { names: self.names, id: self.id, since_ms, allows_namesakes })
    }
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").args(["names", "id", "since"]).multiple(true).required(true)))]
pub(super) struct UndeleteArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// Bring the topic back under this name
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Delete the topic that has the name now; that can be undone too
    #[arg(long)]
    replace: bool,
    /// Validate without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Confirm replacing a topic that is in use
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").args(["names", "id", "since", "all"]).multiple(true).required(true)))]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// Every deleted topic of these names; without a name, every deleted topic
    #[arg(long)]
    all: bool,
    /// Show the topics without purging them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask; a script needs this
    #[arg(long)]
    yes: bool,
}

/// Tells, on standard error, whether the topics of `deletion` can be undeleted.
pub(super) fn say_how_to_undo(
    TopicDeletion { found, kept, window_ms, still_kept, .. }: &TopicDeletion,
) {
    still_kept.iter().for_each(|it| say(format_args!("warning: {it}")));
    let lost = Vec::from_iter(found.iter().filter(|it| !kept.contains(it)).map(String::as_str));
    if !lost.is_empty() {
        say(format_args!("the deletion of {} cannot be undone", lost.join(", ")));
    }
    if !kept.is_empty() {
        let (window, names) = (
            with_unit(UNDELETE_WINDOW, &window_ms.to_string())
                .unwrap_or_else(|| format!("{window_ms}ms")),
            kept.join(" "),
        );
        say(format_args!("for {window}, `kontiki topic undelete {names}` undoes this deletion"));
    }
}

pub(super) async fn list(session: &Session) -> Result<(), Failure> {
    session.warn_if_stale().await;
    let mut topics = session.service.list_deleted_topics(&session.context).await?.topics;
    session.service.add_deleted_sizes(&mut topics).await;
    session.output.print(&topics, || {
        let rows = topics.iter().map(|it| {
            [
                it.name.clone(),
                it.topic_id.clone(),
                or_unknown(it.size_bytes.map(Size)),
                utc(it.deleted_ms),
                it.deleted_by.clone(),
                it.purge_ms.map_or_else(|| "its protection is lifted".to_owned(), utc),
            ]
        });
        table(["name", "id", "size", "deleted", "by", "kept until"], rows)
    })
}

pub(super) async fn undelete(session: &Session, args: UndeleteArgs) -> Result<(), Failure> {
    let UndeleteArgs { selection, name, replace, dry_run, yes } = args;
    let request = UndeleteRequest { selection: selection.parse(false)?, name, replace };
    let change =
        async |intent| session.service.undelete_topics(&session.context, &request, intent).await;
    let topics = reviewed(dry_run, yes, change).await?;
    let (undelete, delete) =
        if dry_run { ("would undelete", "would delete") } else { ("undeleted", "deleted") };
    session.output.print(&topics, || {
        let mut lines = Vec::new();
        for it in &topics {
            let (name, partitions) = (&it.name, count(it.partition_count, "partition"));
            let replaced = it.replaced_topic_id.as_ref();
            lines.extend(replaced.map(|id| format!("{delete} the present {name} (id {id})")));
            let renamed =
                if *name == it.former_name { String::new() } else { format!(" as {name}") };
            lines.push(format!("{undelete} {}{renamed} ({partitions})", it.former_name));
        }
        lines.join("\n")
    })
}

pub(super) async fn purge(session: &Session, args: PurgeArgs) -> Result<(), Failure> {
    let selection = args.selection.parse(args.all)?;
    let change =
        async |intent| session.service.purge_topics(&session.context, &selection, intent).await;
    let topics = reviewed(args.dry_run, args.yes, change).await?;
    let verb = if args.dry_run { "would purge" } else { "purged" };
    session.output.print(&topics, || {
        let lines = topics.iter().map(|it| {
            let size = it.size_bytes.map(|size| format!(", {}", Size(size))).unwrap_or_default();
            format!("{verb} {} (id {}{size})", it.name, it.topic_id)
        });
        Vec::from_iter(lines).join("\n")
    })
}
