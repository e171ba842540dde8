//! What the `kontiki dev` supervisor does once its nodes are ready: apply a manifest, start chaos,
//! and run the user's command.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::time::Instant;

use super::Supervisor;
use crate::cli::apply::{Manifest, converge};
use crate::cli::dev::access::Access;
use crate::cli::dev::detach;
use crate::cli::dev::faults::Chaos;
use crate::cli::dev::guest::Guest;
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::types::time;

pub(in crate::cli::dev) struct Job {
    pub(in crate::cli::dev) manifest: Option<Manifest>,
    pub(in crate::cli::dev) chaos_seed: Option<u64>,
    /// The user's command and its arguments. If empty, the cluster runs until it is stopped.
    pub(in crate::cli::dev) command: Vec<OsString>,
    pub(in crate::cli::dev) is_detached: bool,
}

impl Job {
    /// Returns the result of a stop by `signal`: success without a user's command, and otherwise a
    /// failure, because the command did not finish.
    pub(super) fn stopped_by(&self, signal: &str) -> Result<(), Failure> {
        if self.command.is_empty() { Ok(()) } else { Err(Failure::interrupted(signal)) }
    }
}

impl Supervisor {
    pub(super) async fn begin_job(&mut self, started: Instant) -> Result<(), Failure> {
        if let Some(manifest) = &self.job.manifest {
            Box::pin(converge(&Access::to(&self.layout).client().await?, manifest)).await?;
        }
        if let Some(seed) = self.job.chaos_seed {
            self.chaos = Some(
                Chaos::start(seed, self.layout.nodes, self.faults.clone(), self.news.clone())
                    .map_err(Failure::refused)?,
            );
        }
        let Some(name) = self.job.command.first() else {
            // Where it cannot be printed, the cluster runs all the same.
            _ = self.announce(time::now() - started);
            if self.job.is_detached {
                detach::release_parent();
            }
            return Ok(());
        };
        let guest = Guest::start(
            &self.job.command,
            &self.program,
            &self.layout,
            &self.console,
            self.registry.as_deref(),
        )
        .map_err(|error| {
            say(format_args!("error: cannot run {name:?}: {error}"));
            Failure::exit(if error.kind() == ErrorKind::NotFound { 127 } else { 126 })
        })?;
        self.guest = Some(guest);
        Ok(())
    }
}
