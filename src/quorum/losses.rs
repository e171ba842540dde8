//! Reports the records and the metadata that this node gives up to the controller, which keeps their trace.
//!
//! Invariant: a report is a file in the metadata directory from before the loss until the controller has stored it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::store::directory::write_durably;
use super::store::marker::Marker;
use super::{Inner, Quorum, peek};
use crate::codec::Envelope;
use crate::controller::ControllerCall;
use crate::controller::envelope::Request;
use crate::controller::losses::{LOSSES_MAX, ReportLosses};
use crate::metadata::losses::Loss;
use crate::protocol::envelope::Form;
use crate::types::log::error;
use crate::types::random;
use crate::types::tasks::sleep;

const EXTENSION: &str = "loss";
const REPORT: Envelope =
    Envelope { what: "report of a loss", magic: *b"KTls", version: 1, size_max: 4 << 20 };
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(1);

fn write(directory: &Path, losses: &[Loss]) -> io::Result<()> {
    losses.chunks(LOSSES_MAX).try_for_each(|it| {
        write_durably(directory, &format!("{}.{EXTENSION}", random::uuid()), &REPORT.seal(it))
    })
}

/// Call it before the diverged metadata in `directory` is set aside.
pub(super) fn note_rewind(directory: &Path) -> io::Result<()> {
    let loss = peek::identity(directory).map(|(node, _)| Loss::Metadata { node });
    write(directory, loss.as_slice())?;
    Marker::Rewound.set(directory)
}

/// What wakes the reporting task, and the losses for which no file could be written.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) noted: Notify,
    unsaved: Mutex<Vec<Loss>>,
}

impl Quorum {
    /// Has the controller record `losses`, also if this node stops first. Waits for the disk.
    pub fn note_losses(&self, losses: &[Loss]) {
        if let Err(error) = write(self.inner.config.directory.path(), losses) {
            error!(%error, ?losses, "cannot save the report of a loss; keeping it in memory");
            self.inner.losses.unsaved.lock().extend_from_slice(losses);
        }
        self.inner.losses.noted.notify_one();
    }
}

/// The files of as many reports as one request takes, and their losses.
fn read(directory: &Path) -> io::Result<(Vec<PathBuf>, Vec<Loss>)> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|it| it.extension().is_some_and(|it| it == EXTENSION));
    paths.sort();
    let (mut taken, mut losses) = (Vec::new(), Vec::new());
    for path in paths {
        match REPORT.open::<Vec<Loss>>(&fs::read(&path)?) {
            Ok(more) if losses.len() + more.len() > LOSSES_MAX => break,
            Ok(more) => losses.extend(more),
            Err(error) => error!(path = %path.display(), %error, "dropping a damaged report"),
        }
        taken.push(path);
    }
    Ok((taken, losses))
}

impl Inner {
    /// Tries to hand some reports to the controller. Returns false if there are none.
    async fn report_losses(self: &Arc<Self>) -> io::Result<bool> {
        let (paths, mut losses) = read(self.config.directory.path())?;
        let saved = losses.len();
        losses.extend(self.losses.unsaved.lock().iter().take(LOSSES_MAX - saved).cloned());
        let unsaved = losses.len() - saved;
        if paths.is_empty() && unsaved == 0 {
            return Ok(false);
        }
        losses.sort();
        losses.dedup();
        let principal = format!("node-{}", self.identity.node_id);
        let call = ControllerCall::new(principal, ReportLosses(losses).to_request());
        if matches!(self.submit(call, ANSWER_TIMEOUT).await, Ok(Ok(_))) {
            self.losses.unsaved.lock().drain(..unsaved);
            paths.iter().try_for_each(fs::remove_file)?;
        }
        Ok(true)
    }
}

pub(super) async fn run(weak: Weak<Inner>) {
    let Some((mut images, reports)) =
        weak.upgrade().map(|it| (it.images.clone(), it.losses.clone()))
    else {
        return;
    };
    while images.wait_for(|it| it.form() == Form::Current).await.is_ok()
        && let Some(node) = weak.upgrade()
    {
        let reported = Box::pin(node.report_losses()).await;
        drop(node);
        match reported {
            Ok(false) => reports.noted.notified().await,
            Ok(true) => sleep(RETRY).await,
            Err(error) => {
                error!(%error, "cannot report a loss; retrying");
                sleep(60 * RETRY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    #[test]
    fn reports_are_read_back_in_requests_of_a_bounded_size() {
        let directory = tempfile::tempdir().unwrap();
        let all = Vec::from_iter((0..).map(|it| Loss::Metadata { node: NodeId(it) }).take(2500));
        write(directory.path(), &all).unwrap();
        fs::write(directory.path().join("damaged.loss"), "KTls").unwrap();
        let mut found = Vec::new();
        while let (paths, losses) = read(directory.path()).unwrap()
            && !paths.is_empty()
        {
            assert!(losses.len() <= LOSSES_MAX);
            found.extend(losses);
            paths.iter().try_for_each(fs::remove_file).unwrap();
        }
        found.sort();
        assert_eq!(found, all);
    }
}
