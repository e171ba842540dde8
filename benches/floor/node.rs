//! A minimal node: one thread that reads, appends, forwards, syncs its journal and replies.
//!
//! It syncs inline, which avoids hand-offs between threads but delays the requests that arrive meanwhile. It never
//! syncs partition files, and pushes committed batches to consumers from memory.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use crate::system::{O_DIRECT, O_DSYNC, PAGE, thread_cpu};
use crate::wire::{HEADER, Links, frames, header};

const JOURNAL_SIZE: usize = 8 << 20;

/// A journal file that is written in full once and then reused as a ring, so that a sync changes no file metadata.
struct Journal {
    file: File,
    buffer: Vec<u8>,
    start: usize,
    filled: usize,
    position: usize,
}

impl Journal {
    fn create(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .custom_flags(O_DIRECT | O_DSYNC)
            .open(path)?;
        let buffer = vec![1; JOURNAL_SIZE + PAGE];
        let start = buffer.as_ptr().align_offset(PAGE);
        let mut journal = Self { file, buffer, start, filled: JOURNAL_SIZE, position: 0 };
        journal.commit().map(|()| journal)
    }

    fn add(&mut self, frame: &[u8]) {
        self.buffer[self.start + self.filled..][..frame.len()].copy_from_slice(frame);
        self.filled += frame.len();
    }

    fn commit(&mut self) -> io::Result<()> {
        let size = std::mem::take(&mut self.filled).next_multiple_of(PAGE);
        let at = if self.position + size > JOURNAL_SIZE { 0 } else { self.position };
        self.position = at + size;
        self.file.write_all_at(&self.buffer[self.start..][..size], at as u64)
    }
}

pub(crate) struct Node {
    logs: Vec<(File, u64)>,
    journal: Option<Journal>,
}

impl Node {
    pub(crate) fn create(dir: &Path, logs: usize, durable: bool) -> io::Result<Self> {
        fs::create_dir(dir)?;
        let logs = (0..logs)
            .map(|it| Ok((File::create(dir.join(it.to_string()))?, 0)))
            .collect::<io::Result<_>>()?;
        let journal = durable.then(|| Journal::create(&dir.join("journal"))).transpose()?;
        Ok(Self { logs, journal })
    }

    /// Serves until a connection closes, and returns the thread's CPU time. `links` holds the peers, then the
    /// consumers, then the producers.
    pub(crate) fn serve(
        mut self,
        mut links: Links,
        peers: usize,
        consumers: usize,
    ) -> io::Result<Duration> {
        let mut buffer = vec![1; 1 << 18];
        let (mut waiting, mut followed) = (VecDeque::new(), Vec::new());
        // How many of the waiting batches each follower holds, and last this node.
        let mut held = vec![0; peers + 1];
        let before = thread_cpu()?;
        loop {
            for link in links.epoll.wait(None)? {
                let Some(bytes) = links.read(link, &mut buffer)? else {
                    return Ok(thread_cpu()? - before);
                };
                for frame in frames(bytes) {
                    let [size, partition, operation] = header(frame);
                    match (size > HEADER, link < peers) {
                        (false, false) => {}
                        (false, true) => held[link] += 1,
                        (true, true) => {
                            self.append(partition, frame)?;
                            followed.push(link);
                        }
                        (true, false) => {
                            self.append(partition, frame)?;
                            (0..peers).for_each(|peer| links.send(peer, frame));
                            waiting.push_back((
                                link,
                                operation,
                                (consumers > 0).then(|| frame.to_vec()),
                            ));
                        }
                    }
                }
            }
            if let Some(journal) = self.journal.as_mut().filter(|it| it.filled > 0) {
                // Followers sync at the same time, and earlier batches do not wait for this sync.
                reply(&mut links, &mut waiting, &mut held, consumers)?;
                journal.commit()?;
            }
            held[peers] = waiting.len();
            followed.drain(..).for_each(|leader| links.acknowledge(leader, 0));
            reply(&mut links, &mut waiting, &mut held, consumers)?;
        }
    }

    fn append(&mut self, partition: usize, frame: &[u8]) -> io::Result<()> {
        let (file, end) = &mut self.logs[partition];
        file.write_all_at(frame, *end)?;
        *end += frame.len() as u64;
        if let Some(journal) = &mut self.journal {
            journal.add(frame);
        }
        Ok(())
    }
}

/// Acknowledges the batches that all replicas hold, pushes them to the consumers, and flushes all connections.
fn reply(
    links: &mut Links,
    waiting: &mut VecDeque<(usize, usize, Option<Vec<u8>>)>,
    held: &mut [usize],
    consumers: usize,
) -> io::Result<()> {
    let committed = held.iter().copied().min().unwrap_or_default();
    held.iter_mut().for_each(|it| *it -= committed);
    for (producer, operation, frame) in waiting.drain(..committed) {
        links.acknowledge(producer, operation);
        if let Some(frame) = frame {
            (held.len() - 1..).take(consumers).for_each(|link| links.send(link, &frame));
        }
    }
    links.flush()
}
