//! A group of segments becomes one. Nothing is written when nothing would change.

use std::ops::Range;
use std::sync::Arc;

use super::super::segment::Segment;
use super::super::{Error, fs};
use super::chunks::{CHUNK_SIZE, Chunks};
use super::pass::{Pass, Stop};
use super::rules::{Fate, Rules};
use crate::record::batches;
use crate::types::Offset;

/// What the group becomes.
struct Output {
    segment: Segment,
    /// Not written yet.
    buffer: Vec<u8>,
    /// The last trace, if it is in the buffer.
    trace: Option<Range<usize>>,
}

impl Output {
    /// Adds a trace, in place of one that comes right before it.
    fn push_trace(&mut self, trace: &[u8]) {
        if let Some(earlier) = self.trace.take().filter(|it| it.end == self.buffer.len()) {
            self.buffer.truncate(earlier.start);
        }
        self.trace = Some(self.buffer.len()..self.buffer.len() + trace.len());
        self.buffer.extend_from_slice(trace);
    }
}

impl Pass<'_, '_> {
    pub(super) fn rewrite(
        &mut self,
        group: &[Arc<Segment>],
        rules: &mut Rules,
    ) -> Result<(), Stop> {
        let Some(last) = group.iter().rfind(|segment| segment.size() > 0) else {
            return Ok(());
        };
        let mut output = None;
        let copied = self.copy(group, last, rules, &mut output);
        let Some(output) = output else {
            return copied;
        };
        let paths = output.segment.paths();
        let swapped = copied.and_then(|()| self.finish(group, output, rules));
        if !matches!(swapped, Ok(true) | Err(Stop::Failed(_))) {
            let removed = paths.iter().try_for_each(|path| fs::remove_if_exists(path));
            removed.map_err(|error| self.on_write_error(error))?;
        }
        if swapped? { Ok(()) } else { Err(Stop::Interrupted) }
    }

    /// Copies what stays. The output begins with the first change.
    fn copy(
        &mut self,
        group: &[Arc<Segment>],
        last: &Arc<Segment>,
        rules: &mut Rules,
        output: &mut Option<Output>,
    ) -> Result<(), Stop> {
        if group.len() > 1 {
            *output = Some(self.begin(group, rules)?);
        }
        for segment in group {
            let mut chunks =
                Chunks::new(segment, 0).map_err(|error| self.on_read_error(segment, error))?;
            let size = segment.size();
            let mut position = 0;
            while let Some(bytes) =
                chunks.next().map_err(|error| self.on_read_error(segment, error))?
            {
                self.on_read(bytes.len())?;
                for batch in batches(bytes) {
                    let batch = batch?;
                    batch.check_crc()?;
                    let start = position;
                    position += batch.header.size as u64;
                    let holds_end = position == size && Arc::ptr_eq(segment, last);
                    let fate = rules.judge(&batch, holds_end)?;
                    let is_same = matches!(&fate, Fate::Trace(trace) if trace == batch.bytes);
                    if output.is_none() && fate != Fate::Keep && !is_same {
                        let begun = output.insert(self.begin(group, rules)?);
                        self.copy_prefix(segment, start, begun)?;
                    }
                    let Some(output) = output.as_mut() else {
                        continue;
                    };
                    match fate {
                        Fate::Keep => output.buffer.extend_from_slice(batch.bytes),
                        Fate::Replace(bytes) => output.buffer.extend_from_slice(&bytes),
                        Fate::Trace(bytes) => output.push_trace(&bytes),
                        Fate::Drop => {}
                    }
                    if output.buffer.len() >= CHUNK_SIZE {
                        self.write(output)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn begin(&self, group: &[Arc<Segment>], rules: &Rules) -> Result<Output, Stop> {
        let segment = Segment::create_cleaned(&self.log.path(), group[0].base_offset, rules.now_ms)
            .map_err(|error| self.on_write_error(error))?;
        Ok(Output { segment, buffer: Vec::with_capacity(CHUNK_SIZE + CHUNK_SIZE / 4), trace: None })
    }

    /// What comes before the first change, which is at `end`.
    fn copy_prefix(
        &mut self,
        segment: &Arc<Segment>,
        end: u64,
        output: &mut Output,
    ) -> Result<(), Stop> {
        let mut chunks =
            Chunks::new(segment, 0).map_err(|error| self.on_read_error(segment, error))?;
        while chunks.position() < end {
            let left = usize::try_from(end - chunks.position()).unwrap_or(usize::MAX);
            let Some(bytes) = chunks.next().map_err(|error| self.on_read_error(segment, error))?
            else {
                break;
            };
            self.on_read(bytes.len())?;
            output.buffer.extend_from_slice(&bytes[..bytes.len().min(left)]);
            self.write(output)?;
        }
        Ok(())
    }

    fn write(&mut self, output: &mut Output) -> Result<(), Stop> {
        let dir = self.log.dir();
        if !dir.room.has(&dir.path, output.buffer.len() as u64) {
            return Err(Stop::NoRoom);
        }
        output
            .segment
            .append(&output.buffer, &self.config)
            .map_err(|error| self.on_write_error(error))?;
        self.on_written(output.buffer.len())?;
        output.buffer.clear();
        output.trace = None;
        Ok(())
    }

    /// Makes the output durable and swaps it in. False when the log is not what it was.
    fn finish(
        &mut self,
        group: &[Arc<Segment>],
        mut output: Output,
        rules: &mut Rules,
    ) -> Result<bool, Stop> {
        self.write(&mut output)?;
        self.copy_aborted(group, &output.segment, rules)?;
        output
            .segment
            .seal()
            .and_then(|()| {
                output.segment.paths().iter().try_for_each(|path| fs::sync_if_exists(path))
            })
            .and_then(|()| self.log.swap_in(self.view, group, output.segment))
            .map_err(|error| self.on_write_error(error))
    }

    /// Copies what the segments' indexes say of aborted transactions that have records left.
    fn copy_aborted(
        &self,
        group: &[Arc<Segment>],
        output: &Segment,
        rules: &mut Rules,
    ) -> Result<(), Stop> {
        let mut listed = Vec::new();
        for segment in group {
            let _none_ends_it = segment
                .collect_aborted(0, Offset::MAX, &mut listed)
                .map_err(|error| self.on_read_error(segment, error.into()))?;
        }
        let needed = std::mem::take(&mut rules.needed_aborts);
        // From the clean end on, everything stays.
        listed.retain(|it| it.last_offset >= rules.clean_end || needed.contains(&it.last_offset));
        listed.into_iter().for_each(|aborted| output.push_aborted(aborted));
        Ok(())
    }

    /// Takes the directory offline, unless its disk is only full, or there was no free descriptor.
    fn on_write_error(&self, error: Error) -> Stop {
        // The directory of a log that was deleted or moved meanwhile has another name.
        if self.log.is_gone() || error.is_not_found() {
            return Stop::Interrupted;
        }
        let dir = self.log.dir();
        let error = dir.fail_unless_full(error);
        match error {
            error if dir.offline().is_some() => Stop::Failed(error),
            error if error.is_full() => Stop::NoRoom,
            _ => Stop::Interrupted,
        }
    }
}
