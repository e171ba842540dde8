//! Lets a stop signal end a backup or restore cleanly, even while it is blocked on a bucket
//! request.

use tokio::sync::watch;

use crate::backup::Location;
use crate::cli::error::Failure;
use crate::net::bucket::Interrupt;
use crate::node::StopSignals;
use crate::types::tasks::boxed;

/// Records which stop signal has arrived. Until watching starts, a signal terminates the process as
/// usual.
#[derive(Default)]
pub(in crate::cli) struct Signals(Option<watch::Receiver<Option<&'static str>>>);

impl Signals {
    /// Starts watching for stop signals only if the location is a bucket, whose lock would outlive
    /// a terminated process.
    pub(in crate::cli) fn of(location: &Location) -> Result<Self, Failure> {
        match location {
            Location::Directory(_) | Location::Marked(..) => Ok(Self::default()),
            Location::Bucket(_, interrupt) => Self::watch(interrupt.clone()),
        }
    }

    /// Starts watching for stop signals, unless they are already watched.
    pub(in crate::cli) fn watching(self) -> Result<Self, Failure> {
        if self.0.is_some() { Ok(self) } else { Self::watch(Interrupt::default()) }
    }

    fn watch(interrupt: Interrupt) -> Result<Self, Failure> {
        let mut signals = StopSignals::new()
            .map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))?;
        let (arrived, receiver) = watch::channel(None);
        tokio::spawn(boxed(async move {
            arrived.send_replace(Some(signals.recv().await));
            interrupt.raise();
        }));
        Ok(Self(Some(receiver)))
    }

    /// Runs `work` until it ends or a stop signal arrives. Work that has succeeded is never
    /// reported as interrupted.
    pub(in crate::cli) async fn run<T, E: Into<Failure>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let Some(mut arrived) = self.0.clone() else { return work.await.map_err(Into::into) };
        let failure = tokio::select! {
            biased;
            done = work => match done {
                Ok(done) => return Ok(done),
                Err(error) => error.into(),
            },
            _ = arrived.wait_for(Option::is_some) => Failure::refused("interrupted"),
        };
        Err(arrived.borrow().map_or(failure, Failure::interrupted))
    }
}
