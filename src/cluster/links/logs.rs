//! Reads a partition's batches from this cluster or from a link's source, for commands
//! that compare the two.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::{Calls, POLL, relay};
use crate::broker::link::questions::{Answer, Question};
use crate::client::{LogRead, LogReader, OffsetQuery, unexpected};
use crate::protocol::ErrorCode;
use crate::record::{Batch, BatchHeader, DECOMPRESSED_SIZE_MAX, Refusal, select};
use crate::service::link_calls::AskSource;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition, TopicPartition};
use crate::{Error, Result, refused};

/// How long a request to the source cluster is retried after transient errors.
pub(super) const SOURCE_PATIENCE: Duration = Duration::from_secs(20);
/// After this many empty fetches below the source's end offset, the rest of the range counts as a
/// gap left by compaction.
const EMPTY_ANSWERS: usize = 3;

#[derive(Clone, Copy)]
pub(super) enum Side<'a> {
    Here(&'a LogReader, TopicIdPartition),
    Source(Calls<'a>, &'a TopicPartition),
}

/// Returns true if `error` is transient, so that the same request to the source may succeed later.
pub(super) fn is_passing(error: &Error) -> bool {
    use ErrorCode as E;
    matches!(
        error.code(),
        Some(
            E::NetworkException
                | E::RequestTimedOut
                | E::LeaderNotAvailable
                | E::NotLeaderOrFollower
                | E::FencedLeaderEpoch
                | E::UnknownLeaderEpoch
                | E::OffsetNotAvailable
                | E::KafkaStorageError
                | E::NotEnoughReplicas
                | E::NotEnoughReplicasAfterAppend
                | E::CoordinatorLoadInProgress
                | E::CoordinatorNotAvailable
                | E::NotCoordinator
        )
    )
}

pub(super) fn unreadable(refusal: Refusal) -> Error {
    refused(ErrorCode::CorruptMessage, refusal.to_string())
}

impl Calls<'_> {
    /// Sends `question` to the source cluster, and retries transient errors for `SOURCE_PATIENCE`.
    /// Use it only for requests that are safe to repeat.
    pub(super) async fn insist(self, question: Question) -> Result<Answer> {
        self.insist_with(question, &[]).await
    }

    /// As `insist`, but also sends the `metadata` strings of an offset commit.
    pub(super) async fn insist_with(
        self,
        question: Question,
        metadata: &[String],
    ) -> Result<Answer> {
        let deadline = Instant::now() + SOURCE_PATIENCE;
        let call = AskSource { link: self.link.to_owned(), question, metadata: metadata.to_vec() };
        loop {
            match relay(self.admin, &call).await {
                Err(error) if is_passing(&error) && Instant::now() < deadline => {
                    sleep(2 * POLL).await
                }
                answer => return answer,
            }
        }
    }
}

/// A record batch that owns its bytes, with its parsed header.
pub(super) struct Held {
    pub(super) header: BatchHeader,
    pub(super) bytes: Bytes,
}

impl Held {
    pub(super) fn batch(&self) -> Batch<'_> {
        Batch { header: self.header, bytes: &self.bytes }
    }

    /// Removes the records below offset `start` from the batch. This is needed because a log start
    /// offset can lie within a batch.
    pub(super) fn without_records_below(self, start: Offset) -> Result<Self> {
        if self.header.base_offset >= start {
            return Ok(self);
        }
        let kept = select(&self.batch(), DECOMPRESSED_SIZE_MAX, |it| it.offset >= start);
        let bytes = Bytes::from(kept.map_err(unreadable)?.encode(None));
        Ok(Self { header: BatchHeader::parse(&bytes).map_err(unreadable)?, bytes })
    }
}

/// Reads the batches that overlap an offset range, from this cluster or from the source.
pub(super) struct Batches<'a> {
    side: Side<'a>,
    offsets: Range<Offset>,
    buffer: Bytes,
    /// The source's high watermark in its latest response.
    high_watermark: Offset,
}

impl<'a> Batches<'a> {
    pub(super) fn new(side: Side<'a>, offsets: Range<Offset>) -> Self {
        Self { side, offsets, buffer: Bytes::new(), high_watermark: 0 }
    }

    /// Extends the range of offsets that this reader returns to the partition's high watermark. For the source cluster,
    /// that is the one in its latest response.
    pub(super) async fn extend(&mut self) -> Result<()> {
        let end = match self.side {
            Side::Here(reader, id) => {
                reader.offsets(&[id], OffsetQuery::Latest).await?.get(&id).copied()
            }
            Side::Source(..) => Some(self.high_watermark),
        };
        self.offsets.end = self.offsets.end.max(end.unwrap_or(0));
        Ok(())
    }

    /// Returns the next batch, or `None` at the end of the range. Fails with OFFSET_OUT_OF_RANGE if
    /// the log start offset has moved past the read position.
    pub(super) async fn next(&mut self) -> Result<Option<Held>> {
        while !self.offsets.is_empty() {
            if self.buffer.is_empty() {
                self.buffer = Box::pin(self.read()).await?;
            }
            if self.buffer.is_empty() {
                break;
            }
            let header = Batch::split_first(&self.buffer).map_err(unreadable)?.0.header;
            if header.base_offset >= self.offsets.end {
                break;
            }
            let bytes = self.buffer.split_to(header.size);
            if header.next_offset() > self.offsets.start {
                self.offsets.start = header.next_offset();
                return Ok(Some(Held { header, bytes }));
            }
            if self.buffer.is_empty() {
                return Err(refused(
                    ErrorCode::CorruptMessage,
                    "a broker returned only batches below the offset asked for",
                ));
            }
        }
        Ok(None)
    }

    /// Like [`Batches::next`], but skips empty batches.
    pub(super) async fn next_with_records(&mut self) -> Result<Option<Held>> {
        loop {
            match self.next().await? {
                Some(held) if held.header.record_count == 0 => {}
                other => return Ok(other),
            }
        }
    }

    async fn read(&mut self) -> Result<Bytes> {
        let offset = self.offsets.start;
        let (calls, partition) = match self.side {
            Side::Source(calls, partition) => (calls, partition),
            Side::Here(reader, id) => {
                return match reader.read(id, offset, LeaderEpoch::NONE).await? {
                    LogRead::Batches(bytes) => Ok(bytes),
                    LogRead::Discontinued => Err(refused(
                        ErrorCode::OffsetOutOfRange,
                        format!("offset {offset} was deleted here"),
                    )),
                    LogRead::TopicDeleted => Err(refused(
                        ErrorCode::UnknownTopicOrPartition,
                        "the topic was deleted here",
                    )),
                };
            }
        };
        for _ in 0..EMPTY_ANSWERS {
            let Answer::Read(read) =
                calls.insist(Question::Read { partition: partition.clone(), offset }).await?
            else {
                return Err(unexpected());
            };
            self.high_watermark = read.high_watermark;
            if !read.batches.is_empty() {
                return Ok(read.batches.into());
            }
        }
        Ok(Bytes::new())
    }
}
