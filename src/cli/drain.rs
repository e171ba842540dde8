//! `kontiki broker drain`, `undrain` and `safe-to-stop`: take a broker out of service and back, and
//! check whether it can be stopped.

use std::time::Duration;

use clap::Args;
use tokio::time::sleep;

use super::error::Failure;
use super::output::{count, say, warn};
use super::session::Session;
use crate::types::NodeId;

const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// Broker id
    id: i32,
    /// Drain even if partitions lose their leader or fall below min.insync.replicas
    #[arg(long)]
    force: bool,
    /// Validate without draining
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn drain(session: &Session, args: DrainArgs) -> Result<(), Failure> {
    let DrainArgs { id, force, dry_run } = args;
    let drain = session.service.drain(&session.context, NodeId(id), force, dry_run).await?;
    warn(drain.fenced.then(|| format!("broker {id} is down, and its next start ends the drain")));
    session.output.print(&drain, || {
        if drain.was_drained {
            return format!("broker {id} is drained already");
        }
        let verb = if dry_run { "would drain" } else { "drained" };
        let (leaders, replicas) = (count(drain.leaders, "partition"), count(drain.replicas, "replica"));
        format!("{verb} broker {id}: it stops leading {leaders}, and keeps its {replicas} outside their ISRs")
    })
}

pub(super) async fn undrain(session: &Session, id: i32, dry_run: bool) -> Result<(), Failure> {
    let drain = session.service.undrain(&session.context, NodeId(id), dry_run).await?;
    warn(drain.fenced.then(|| format!("broker {id} is down")));
    session.output.print(&drain, || {
        if !drain.was_drained {
            return format!("broker {id} is not drained; nothing changed");
        }
        let verb = if dry_run { "would undrain" } else { "undrained" };
        format!(
            "{verb} broker {id}: its {} may rejoin their ISRs",
            count(drain.replicas, "replica")
        )
    })
}

pub(super) async fn safe_to_stop(session: &Session, id: i32, wait: bool) -> Result<(), Failure> {
    let mut has_said = false;
    loop {
        let check = session.service.check_stop(&session.context, NodeId(id)).await?;
        if check.safe || !wait {
            warn(&check.warnings);
            session.output.print(&check, || match check.safe {
                true => format!("node {id} is safe to stop"),
                false => format!("node {id} is NOT safe to stop\n  {}", check.reasons.join("\n  ")),
            })?;
            return if check.safe { Ok(()) } else { Err(Failure::unhealthy()) };
        }
        if !std::mem::replace(&mut has_said, true) {
            say(format_args!("waiting: {}", check.reasons.join("; ")));
        }
        sleep(POLL).await;
    }
}
