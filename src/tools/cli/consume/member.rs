//! Prints records as a member of a consumer group or share group.
//!
//! Invariant: the member advances past a record only after standard output has taken its whole line.
//! Writes run on another thread, so a slow reader holds up neither heartbeats nor Ctrl-C.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::printer::{Printer, stdout};
use crate::cli::error::Failure;
use crate::cli::output::warn;
use crate::client::subscriber::{Polled, Subscriber};
use crate::node::StopSignals;
use crate::types::Offset;

/// The largest single write to standard output. On Linux, a pipe accepts a write of this size either
/// whole or not at all.
const PIECE_SIZE_MAX: usize = 4096;
/// How long the command waits for a blocked write to standard output after a stop signal.
const STOP_GRACE: Duration = Duration::from_secs(1);

struct Session<S> {
    member: S,
    /// The name of the signal that asked the command to stop, once one has arrived.
    signal: watch::Receiver<Option<&'static str>>,
}

/// Prints records as a group member. The first stop signal commits the progress and leaves the group; a
/// second one ends the command at once.
pub(super) async fn run(member: impl Subscriber, printer: &mut Printer) -> Result<(), Failure> {
    let mut signals = StopSignals::new()
        .map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))?;
    let (stop, signal) = watch::channel(None);
    let second_signal = async {
        stop.send_replace(Some(signals.recv().await));
        signals.recv().await
    };
    let session = async {
        let mut session = Session { member, signal };
        let printed = session.print_all(printer).await;
        warn(session.member.take_warnings());
        if let Err(error) = session.member.close().await {
            warn(["the last progress was not stored; some records may be delivered again"]);
            return Err(error.into());
        }
        printed
    };
    tokio::select! {
        biased; // A session that has ended is not reported as interrupted.
        result = Box::pin(session) => result,
        signal = second_signal => Err(Failure::interrupted(signal)),
    }
}

impl<S: Subscriber> Session<S> {
    async fn print_all(&mut self, printer: &mut Printer) -> Result<(), Failure> {
        while printer.left > 0 && !self.member.is_at_end() {
            warn(self.member.take_warnings());
            if self.member.upkeep_at() <= Instant::now() {
                self.member.upkeep().await?;
                continue;
            }
            let polled = tokio::select! {
                biased; // Nothing more is fetched after a signal.
                failure = stopped(&mut self.signal) => return Err(failure),
                failure = printer.overdue() => return Err(failure),
                polled = self.member.poll(printer.left) => polled?,
            };
            if let Some(polled) = polled {
                self.print(printer, &polled).await?;
            }
        }
        Ok(())
    }

    async fn print(&mut self, printer: &mut Printer, polled: &Polled) -> Result<(), Failure> {
        let (partition, mut piece) = (polled.partition, Vec::new());
        for record in &polled.records {
            let size = piece.len();
            if printer.left == 0 {
                return self.write(printer, piece, (partition, record.offset)).await.map(drop);
            }
            let rendered = printer.render(partition, record, &mut piece);
            if let Some(error) = self.keep_alive_during(rendered).await? {
                // Going on would commit records that nothing is wrong with, without their decoded form.
                piece.truncate(size);
                self.write(printer, piece, (partition, record.offset)).await?;
                return Err(error);
            }
            if size > 0 && piece.len() > PIECE_SIZE_MAX {
                let line = piece.split_off(size);
                let full = std::mem::replace(&mut piece, line);
                if !self.write(printer, full, (partition, record.offset)).await? {
                    // The last line was counted, and is dropped.
                    printer.left += 1;
                    return Ok(());
                }
            }
        }
        self.write(printer, piece, (partition, polled.next_offset)).await.map(drop)
    }

    /// Writes `piece`, the formatted records before `next_offset`, to standard output, and then advances this group
    /// member's position in the partition. Returns true if printing may continue with later records.
    async fn write(
        &mut self,
        printer: &Printer,
        piece: Vec<u8>,
        (partition, next_offset): (i32, Offset),
    ) -> Result<bool, Failure> {
        let output = printer.output;
        let written = spawn_blocking(move || {
            let mut out = stdout(output);
            out.write_all(&piece).and_then(|()| out.flush())
        });
        self.keep_alive_during(written).await?.map_err(io::Error::other)??;
        Ok(self.member.advance(partition, next_offset) && self.signal.borrow().is_none())
    }

    async fn keep_alive_during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let mut work = pin!(work);
        let mut given_up = pin!(async {
            let failure = stopped(&mut self.signal).await;
            sleep(STOP_GRACE).await;
            failure
        });
        loop {
            tokio::select! {
                biased; // Work that is done counts, even after a signal.
                done = &mut work => return Ok(done),
                failure = &mut given_up => return Err(failure),
                () = sleep_until(self.member.upkeep_at()) => self.member.upkeep().await?,
            }
        }
    }
}

async fn stopped(signal: &mut watch::Receiver<Option<&'static str>>) -> Failure {
    let name = signal.wait_for(Option::is_some).await.ok().and_then(|name| *name);
    Failure::interrupted(name.unwrap_or_default())
}
