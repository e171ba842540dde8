//! `kontiki link`: mirrors another cluster with its offsets, and cuts over to this one.

pub(super) mod mirror;
mod settings;
mod show;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use self::settings::{SettingsArgs, read_source_config};
use super::connect::{Connect, read_command_config};
use super::error::Failure;
use super::output::{Progress, count, escape, say, warn};
use super::session::Session;
use crate::client::ClientConfig;
use crate::cluster::links::create::{LinkPlan, LinkSettings, NewLink, OnDivergence};
use crate::cluster::links::cut_over::{CutOverRequest, Fence};
use crate::cluster::links::views::LinkView;
use crate::metadata::link::MirrorState;

const POLL: Duration = Duration::from_millis(250);
/// The interval between two messages about what a command is waiting for.
const REMINDER: Duration = Duration::from_secs(5);

/// Mirror a Kafka or Kontiki cluster with the same offsets, and cut over to this one
#[derive(Debug, Args)]
pub(super) struct LinkArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: LinkCommand,
}

#[derive(Debug, Args)]
struct Topics {
    /// Link name
    name: String,
    /// Only this mirror topic, or those with a prefix that is followed by *; may be repeated [default: all]
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
}

#[derive(Debug, Args)]
struct Change {
    #[command(flatten)]
    of: Topics,
    /// Check and report without changing anything
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Subcommand)]
enum LinkCommand {
    /// Start mirroring the topics, configs, ACLs and group offsets of another cluster
    #[command(
        after_help = "Examples:\n  kontiki link create old --source kafka:9092 --dry-run\n  \
                      kontiki link create old --source kafka:9093 --source-config \
                      client.properties --topic 'orders*' --throttle 50MB"
    )]
    Create {
        /// Link name
        name: String,
        #[command(flatten)]
        settings: SettingsArgs,
        /// Report what would and would not carry over, without creating the link
        #[arg(long)]
        dry_run: bool,
    },
    /// List links with their lag
    #[command(after_help = "Example:\n  kontiki link list")]
    List,
    /// Show a link's progress, its topics and what does not carry over
    #[command(
        after_help = "Examples:\n  kontiki link describe old\n  kontiki link describe old --wait"
    )]
    Describe {
        /// Link name
        name: String,
        /// One row for each partition
        #[arg(long)]
        partitions: bool,
        /// First wait until the mirrors have what the source has now; exit code 1 if one fails or is paused
        #[arg(long)]
        wait: bool,
    },
    /// Change a link's source address, credentials, selection or settings
    #[command(after_help = "Examples:\n  kontiki link alter old --throttle none\n  kontiki link \
                            alter old --source-config new.properties")]
    Alter {
        /// Link name
        name: String,
        #[command(flatten)]
        settings: SettingsArgs,
        /// Allow a change to mirror.retention=source that deletes records here
        #[arg(long)]
        accept_loss: bool,
        /// Check without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Stop copying until `link resume`
    #[command(after_help = "Example:\n  kontiki link pause old --topic orders")]
    Pause(Change),
    /// Copy again after a pause, and retry failed mirrors
    #[command(after_help = "Example:\n  kontiki link resume old")]
    Resume(Change),
    /// Deny writes at the source, wait until all is copied, then make the topics writable
    #[command(after_help = "Examples:\n  kontiki link promote old --dry-run\n  kontiki link \
                            promote old")]
    Promote {
        #[command(flatten)]
        change: Change,
        /// Rely on the fence although no ACL allows writes at the source, and keep it if the promotion is refused
        #[arg(long)]
        fence_source: bool,
        /// Promote without a fence, because no producer writes to the source any more
        #[arg(long, conflicts_with = "fence_source")]
        producers_stopped: bool,
        /// Promote mirrors that have deleted records which the source still has
        #[arg(long)]
        accept_loss: bool,
    },
    /// Lift the fences that `promote` has set; without --topic, only those of topics that are still mirrors
    #[command(after_help = "Example:\n  kontiki link unfence old --topic orders")]
    Unfence(Change),
    /// Replace the offsets that a group has committed on mirrors with the source's
    #[command(after_help = "Example:\n  kontiki link resync-group old billing")]
    ResyncGroup {
        #[command(flatten)]
        change: Change,
        /// Group name
        group: String,
    },
    /// Make the topics writable at once; what is not copied yet stays at the source
    #[command(after_help = "Example:\n  kontiki link failover primary")]
    Failover(Change),
    /// Write what was committed here since the cut-over to the source, move the groups back, and lift the fence
    #[command(after_help = "Example:\n  kontiki link rollback old --dry-run")]
    Rollback(Change),
    /// After a cut-over, make the Kontiki cluster that was the source a mirror of this one
    #[command(after_help = "Example:\n  kontiki link reverse primary --source-config \
                            admin.properties --reverse-config link.properties")]
    Reverse {
        /// Link name
        name: String,
        /// Client properties with which this command administers the old source
        #[arg(long, value_name = "FILE")]
        source_config: Option<PathBuf>,
        /// Address at which the old source reaches this cluster [default: its brokers, as this command sees them]
        #[arg(long, value_name = "HOST:PORT")]
        reverse_source: Option<String>,
        /// Client properties with which the old source reads this cluster
        #[arg(long, value_name = "FILE")]
        reverse_config: Option<PathBuf>,
        /// Set aside the old source's topics that have records beyond the cut-over, and copy them again
        #[arg(long)]
        set_aside: bool,
        /// Save and cut off only the records beyond the cut-over; compacted and tiered topics are set aside instead
        #[arg(long, conflicts_with = "set_aside")]
        truncate: bool,
        /// Check and report without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Compare the mirrors with the source batch by batch; exit code 10 if they differ
    #[command(after_help = "Example:\n  kontiki link verify old --topic orders")]
    Verify(Topics),
    /// Delete a link whose topics are cut over; the topics stay
    #[command(after_help = "Example:\n  kontiki link delete old")]
    Delete {
        /// Link name
        name: String,
        /// Check without deleting
        #[arg(long)]
        dry_run: bool,
    },
}

pub(super) async fn run(LinkArgs { connect, command }: LinkArgs) -> Result<(), Failure> {
    let client = connect.client().await?;
    let session = Session::over(&client, connect.output);
    let Session { service, context, output } = &session;
    let cut_over = |Change { of, dry_run }| CutOverRequest {
        link: of.name,
        topics: of.topics,
        fence: Fence::default(),
        accepts_loss: false,
        wait: connect.timeout(),
        dry_run,
    };
    match command {
        LinkCommand::Create { name, settings, dry_run } => {
            let settings = settings.read()?;
            let in_file = settings
                .source_config
                .as_ref()
                .is_some_and(|it| it.contains_key("bootstrap.servers"));
            if settings.source.is_none() && !in_file {
                return Err(Failure::usage(
                    "give the source with --source HOST:PORT, or as bootstrap.servers in \
                     --source-config",
                ));
            }
            let new = NewLink {
                name,
                settings,
                reverses: Default::default(),
                on_divergence: OnDivergence::Refuse,
            };
            print_plan(&session, &Box::pin(service.create_link(context, new, dry_run)).await?, "")
        }
        LinkCommand::List => {
            session.warn_if_stale().await;
            let mut links = service.list_links(context).await?;
            links.iter_mut().for_each(|link| link.mirrors.clear());
            output.print(&links, || show::links(&links))
        }
        LinkCommand::Describe { name, partitions, wait } => {
            session.warn_if_stale().await;
            let link = if wait {
                follow(&session, &name).await?
            } else {
                service.describe_link(context, &name).await?
            };
            output.print(&link, || show::link(&link, partitions))
        }
        LinkCommand::Alter { name, settings, accept_loss, dry_run } => {
            if settings.is_empty() {
                return Err(Failure::usage(
                    "give a setting to change; see `kontiki link alter --help`",
                ));
            }
            let link = Box::pin(service.alter_link(
                context,
                &name,
                LinkSettings { accept_loss, ..settings.read()? },
                dry_run,
            ))
            .await?;
            output.print(&link, || {
                show::done(dry_run, ("alter", "Altered"), &link, &[]) + &show::link(&link, false)
            })
        }
        LinkCommand::Pause(Change { of, dry_run }) => {
            let named = &of.topics.clone();
            let link = service.pause_link(context, &of.name, (of.topics, true), dry_run).await?;
            output.print(&link, || {
                show::done(dry_run, ("pause", "Paused"), &link, named)
                    + &show::topics(&link.mirrors)
            })
        }
        LinkCommand::Resume(Change { of, dry_run }) => {
            let named = &of.topics.clone();
            let link = service.pause_link(context, &of.name, (of.topics, false), dry_run).await?;
            output.print(&link, || {
                show::done(dry_run, ("resume", "Resumed"), &link, named)
                    + &show::topics(&link.mirrors)
            })
        }
        LinkCommand::Promote { change, fence_source, producers_stopped, accept_loss } => {
            let request = CutOverRequest {
                fence: Fence::of(fence_source, producers_stopped),
                accepts_loss: accept_loss,
                ..cut_over(change)
            };
            let next_reminder = Mutex::new(Instant::now() + REMINDER / 2);
            let on_wait = |reason: &str| {
                let mut due = next_reminder.lock();
                if Instant::now() >= *due {
                    *due = Instant::now() + REMINDER;
                    say(format_args!("waiting: {}", escape(reason)));
                }
            };
            let report = Box::pin(service.promote_link(context, &request, &on_wait)).await?;
            warn(&report.warnings);
            output.print(&report, || show::cut_over(&report, "promote", "Promoted"))?;
            if report.problems.is_empty() {
                Ok(())
            } else {
                Err(Failure::refused("the topics cannot be promoted yet"))
            }
        }
        LinkCommand::Unfence(Change { of, dry_run }) => {
            let topics =
                Box::pin(service.unfence_source(context, &of.name, &of.topics, dry_run)).await?;
            output.print(&serde_json::json!({ "topics": topics, "dry_run": dry_run }), || {
                match (topics.is_empty(), dry_run) {
                    (true, _) => format!("Link {} has set no fence on these topics.", of.name),
                    (_, true) => format!("Would lift the fence of {}.", topics.join(", ")),
                    (_, false) => format!("Lifted the fence of {}.", topics.join(", ")),
                }
            })
        }
        LinkCommand::ResyncGroup { change: Change { of, dry_run }, group } => {
            let topics =
                Box::pin(service.resync_group(context, &of.name, (&group, &of.topics), dry_run))
                    .await?;
            let verb = if dry_run { "would get" } else { "has" };
            output.print(&serde_json::json!({ "topics": topics, "dry_run": dry_run }), || {
                format!(
                    "Group {group:?} {verb} the source's offsets in {}.",
                    count(topics.len(), "topic")
                )
            })
        }
        LinkCommand::Failover(change) => {
            let report = Box::pin(service.fail_over_link(context, &cut_over(change))).await?;
            warn(&report.warnings);
            output.print(&report, || show::cut_over(&report, "fail over", "Failed over"))
        }
        LinkCommand::Rollback(change) => {
            let progress = Progress::start(None, "records");
            let report = Box::pin(
                service.roll_back_link(context, &cut_over(change), &|it| progress.advance(it)),
            )
            .await?;
            drop(progress);
            warn(&report.warnings);
            output.print(&report, || show::rollback(&report))
        }
        LinkCommand::Reverse {
            name,
            source_config,
            reverse_source,
            reverse_config,
            set_aside,
            truncate,
            dry_run,
        } => {
            let link = service.describe_link(context, &name).await?;
            let other = Box::pin(connect_to_source(&link, source_config, &connect)).await?;
            let brokers = client
                .admin()
                .describe_cluster()
                .await?
                .brokers
                .into_values()
                .filter(|it| !it.fenced);
            let own = Vec::from_iter(brokers.map(|it| it.endpoints.client.to_string())).join(",");
            let source_config = reverse_config
                .map(|path| read_source_config(&path, "--reverse-config"))
                .transpose()?;
            let in_file =
                source_config.as_ref().is_some_and(|it| it.contains_key("bootstrap.servers"));
            let source = reverse_source.or((!in_file).then_some(own));
            let settings = LinkSettings { source, source_config, ..LinkSettings::default() };
            let new = NewLink {
                name,
                settings,
                reverses: Default::default(),
                on_divergence: OnDivergence::of(set_aside, truncate),
            };
            let plan = Box::pin(service.reverse_link(
                context,
                (&other.service, &other.context),
                new,
                dry_run,
            ))
            .await?;
            print_plan(&session, &plan, &link.source)
        }
        LinkCommand::Verify(Topics { name, topics }) => {
            let progress = Progress::start(None, "bytes");
            let found = Box::pin(
                service.verify_link(context, &name, &topics, &|size| progress.advance(size)),
            )
            .await?;
            drop(progress);
            warn(&found.warnings);
            output.print(&found, || show::verification(&found))?;
            if found.equal { Ok(()) } else { Err(Failure::unhealthy()) }
        }
        LinkCommand::Delete { name, dry_run } => {
            service.delete_link(context, &name, dry_run).await?;
            let verb = if dry_run { "Would delete" } else { "Deleted" };
            output.print(&serde_json::json!({ "name": name, "dry_run": dry_run }), || {
                format!("{verb} link {name}. Its topics stay.")
            })
        }
    }
}

/// Prints a link plan, and fails if it has problems. `place` is the address of the cluster that gets the link, or empty
/// for this cluster.
fn print_plan(session: &Session, plan: &LinkPlan, place: &str) -> Result<(), Failure> {
    warn(&plan.warnings);
    session.output.print(plan, || show::plan(plan, place))?;
    if plan.problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::refused("the link would be refused"))
    }
}

async fn connect_to_source(
    link: &LinkView,
    config: Option<PathBuf>,
    connect: &Connect,
) -> Result<Session, Failure> {
    let read = config.map(|path| read_command_config(&path)).transpose();
    let (security, servers) =
        read.map_err(|it| Failure::usage(format!("--source-config: {it}")))?.unwrap_or_default();
    let servers = servers.unwrap_or_else(|| link.source.clone());
    let config = ClientConfig { deadline: connect.timeout(), ..ClientConfig::new(&[&servers])? };
    let client = connect.reach(config, &security).await.map_err(|error| {
        let hint =
            "only a Kontiki cluster can become a mirror; `kontiki link rollback` returns to Kafka";
        Failure::unreachable(escape(&format!(
            "cannot administer the source {servers}: {error} ({hint})"
        )))
    })?;
    Ok(Session::over(&client, super::output::Output::Table))
}

/// Waits until each mirror partition has reached the source's end offset as first reported during the wait.
async fn follow(session: &Session, name: &str) -> Result<LinkView, Failure> {
    let (mut targets, mut progress) = (std::collections::BTreeMap::new(), None);
    let mut reminder = Instant::now() + REMINDER;
    loop {
        let link = session.service.describe_link(&session.context, name).await?;
        let mut left = Some(0_u64);
        for it in link.mirrors.iter().filter(|it| it.state.follows()) {
            if it.state != MirrorState::Active {
                let reason = it.problem.as_deref().unwrap_or("it is paused");
                return Err(Failure::refused(escape(&format!("{}: {reason}", it.name()))));
            }
            if let Some(end) = it.source_end_offset.filter(|_| it.problem.is_none()) {
                targets.entry(it.name()).or_insert(end);
            }
            let lack = targets
                .get(&it.name())
                .zip(it.end_offset)
                .map(|(target, end)| (target - end).max(0));
            // The lag leaves out what the source has deleted.
            let lack = lack.map(|lack| lack.min(it.lag.unwrap_or(lack).max(1)));
            left = left.zip(lack).map(|(sum, lack)| sum.saturating_add(lack.cast_unsigned()));
        }
        if left == Some(0) {
            return Ok(link);
        }
        if let Some(left) = left {
            let (bar, before) =
                progress.get_or_insert_with(|| (Progress::start(Some(left), "offsets"), left));
            bar.advance(std::mem::replace(before, left).saturating_sub(left));
        }
        if let Some(problem) = link.problems.first().filter(|_| Instant::now() >= reminder) {
            reminder = Instant::now() + REMINDER;
            say(format_args!("waiting: {}", escape(problem)));
        }
        sleep(POLL).await;
    }
}
