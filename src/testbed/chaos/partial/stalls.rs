//! Alternately suspends and resumes a process, as a starved virtual machine or a swapping host
//! does.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

const STOPPED: Duration = Duration::from_millis(1500);
const RUNNING: Duration = Duration::from_secs(2);

/// Repeatedly suspends a process. The process runs normally again once this value is dropped.
#[derive(Debug)]
pub(in crate::chaos) struct Stalls {
    end: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Stalls {
    pub(in crate::chaos) fn start(pid: Pid) -> io::Result<Self> {
        let (end, ended) = sync_channel(1);
        let thread = thread::Builder::new().name("stalls".to_owned()).spawn(move || {
            while kill_process(pid, Signal::STOP).is_ok() {
                let has_ended = ended.recv_timeout(STOPPED).is_ok();
                if kill_process(pid, Signal::CONT).is_err()
                    || has_ended
                    || ended.recv_timeout(RUNNING).is_ok()
                {
                    return;
                }
            }
        })?;
        Ok(Self { end, thread: Some(thread) })
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        // The thread has already ended if the process has.
        let _ = self.end.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
