//! What the `kontiki dev` supervisor does once its nodes are ready: apply a manifest, start chaos,
//! and run the user's command.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Instant;

use futures_util::future::LocalBoxFuture;

use super::Supervisor;
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::client::Client;
use crate::dev::access::Access;
use crate::dev::detach;
use crate::dev::faults::Chaos;
use crate::dev::guest::Guest;
use crate::types::time;

/// The declarative cluster description that `kontiki dev --apply` names. The CLI implements this trait with the code of
/// `kontiki apply`.
pub trait Manifest {
    /// Changes the cluster to match the file. Prints no plan, because standard output belongs to the user's command.
    fn converge<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, Result<(), Failure>>;
}

/// Reads and validates a manifest, before any node starts.
pub type ReadManifest = fn(&Path) -> Result<Box<dyn Manifest>, Failure>;

pub(in crate::dev) struct Job {
    pub(in crate::dev) manifest: Option<Box<dyn Manifest>>,
    pub(in crate::dev) chaos_seed: Option<u64>,
    /// The user's command and its arguments. If empty, the cluster runs until it is stopped.
    pub(in crate::dev) command: Vec<OsString>,
    pub(in crate::dev) is_detached: bool,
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
            manifest.converge(&Access::to(&self.layout).client().await?).await?;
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
