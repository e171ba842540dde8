//! The requests (questions) that cut-over commands send to a link's source cluster. They go through a broker, because
//! only brokers have the source's credentials.
//!
//! Invariant: a question reaches only the link's own mirror topics, and writes only to topics
//! that are being rolled back.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::View;
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::link::source::{Bound, Source, SourceRead, WriteLimit};
use crate::metadata::link::{Intent, MirrorTopic};
use crate::protocol::ErrorCode;
use crate::record::batches;
use crate::types::gather::Gather;
use crate::types::tasks::timeout;
use crate::types::{Offset, ProducerId, TopicPartition, time};

/// The total time allowed for the requests to a link's source cluster that serve one [`Question`] (a command's query or
/// action) or one inspection of the source.
pub const ANSWER_MAX: Duration = Duration::from_mins(5);
/// How long one request may keep writing records back to a link's source cluster. It then stops between two batches and
/// returns the offset reached.
const WRITE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    Ends {
        topics: Vec<String>,
    },
    Read {
        partition: TopicPartition,
        offset: Offset,
    },
    SetFence {
        topics: Vec<String>,
        is_fenced: bool,
    },
    /// Checks whether the source would allow [`Question::SetFence`].
    CheckFence,
    NewProducer,
    /// Writes batches of an idempotent producer back to a partition of the link's source cluster, during a rollback.
    /// The first batch must be assigned `offset`.
    Write {
        partition: TopicPartition,
        offset: Offset,
        #[serde(with = "crate::codec::byte_string")]
        batches: Vec<u8>,
    },
    Commit {
        group: String,
        offsets: Vec<(TopicPartition, Offset)>,
        dry_run: bool,
    },
    WriteLimits {
        topics: Vec<String>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The offsets of each source partition of the requested topics. A topic that cannot be read
    /// has an error for partition 0.
    Ends(BTreeMap<TopicPartition, Result<SourceEnds, Refusal>>),
    Read(SourceRead),
    Producer(ProducerId, i16),
    /// The offset after the last batch that was written back to the source cluster's partition.
    Written(Offset),
    Done,
    WriteLimits(BTreeMap<String, WriteLimit>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEnds {
    pub start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
}

/// The configs of a topic on a link's source cluster, and whether it is fenced (refuses writes). They determine whether
/// a rollback of the migration can copy records back to it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct WriteRules {
    pub configs: BTreeMap<String, String>,
    /// True if the source topic is closed to writes by a setting that the cluster link did not make, and so will not
    /// undo.
    pub stays_fenced: bool,
}

impl Question {
    pub fn topics(&self) -> Vec<&str> {
        match self {
            Self::Ends { topics }
            | Self::WriteLimits { topics }
            | Self::SetFence { topics, .. } => topics.iter().map(String::as_str).collect(),
            Self::Read { partition, .. } | Self::Write { partition, .. } => vec![&partition.topic],
            Self::Commit { offsets, .. } => offsets.iter().map(|(it, _)| &*it.topic).collect(),
            Self::CheckFence | Self::NewProducer => Vec::new(),
        }
    }
}

fn mirror<'a>(view: &'a View, link: &str, topic: &str) -> Result<&'a MirrorTopic, Refusal> {
    let row = view.image.topic(topic).and_then(|it| view.mirrors.topics.get(&it.topic_id));
    row.filter(|it| it.link.as_deref() == Some(link)).map(|it| &**it).ok_or_else(|| {
        Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("link {link} has no mirror topic {topic:.249?}"),
        )
    })
}

impl Broker {
    pub async fn source_write_rules(
        &self,
        link: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, WriteRules>, Refusal> {
        let view = self.links.view();
        let source = self.links.running(&view, link)?.source.clone()?;
        topics.iter().try_for_each(|it| mirror(&view, link, it).map(drop))?;
        let layout = source.layout(Some(&[])).await?;
        let foreign = &source.fenced_topics(&layout).await? - &self.own_fences(link, topics);
        let (names, mut rules) =
            (Vec::from_iter(topics.iter().map(String::as_str)), BTreeMap::new());
        for (name, configs) in source.configs(&layout, &names).await? {
            let configs = configs.into_iter().flatten().map(|it| (it.key, it.value)).gather();
            rules.insert(
                name.clone(),
                WriteRules { configs, stays_fenced: foreign.contains(&name) },
            );
        }
        Ok(rules)
    }

    /// See [`Source::check_writers`].
    pub async fn check_source_writers(&self, link: &str, topics: &[String]) -> Result<(), Refusal> {
        let view = self.links.view();
        let source = self.links.running(&view, link)?.source.clone()?;
        topics.iter().try_for_each(|it| mirror(&view, link, it).map(drop))?;
        source.check_writers(topics).await
    }

    /// Sends the request `question` to the source cluster of `link`. For an offset commit, `metadata` holds the
    /// metadata string of each offset.
    pub async fn ask_source(
        &self,
        link: &str,
        question: &Question,
        metadata: &[String],
    ) -> Result<Answer, Refusal> {
        let view = self.links.view();
        let running = self.links.running(&view, link)?;
        let source = running.source.clone()?;
        let is_write =
            matches!(question, Question::Write { .. } | Question::Commit { dry_run: false, .. });
        // A fence can outlive its topic here.
        let lifts = matches!(question, Question::SetFence { is_fenced: false, .. });
        for topic in question.topics().into_iter().filter(|_| !lifts) {
            if mirror(&view, link, topic)?.intent != Intent::RollBack && is_write {
                return Err(Refusal::new(
                    ErrorCode::PolicyViolation,
                    format!("{topic} is not being rolled back"),
                ));
            }
        }
        let answer = async {
            let _turn = match question {
                Question::Write { partition, .. } => {
                    let writer =
                        running.writers.lock().entry(partition.clone()).or_default().clone();
                    Some(writer.lock_owned().await)
                }
                _ => None,
            };
            answer(self, &source, (&view, link), (question, metadata)).await
        };
        timeout(ANSWER_MAX, Box::pin(answer)).await.unwrap_or_else(|_| {
            let message = format!("the source did not answer within {} s", ANSWER_MAX.as_secs());
            Err(Refusal::new(ErrorCode::NetworkException, message))
        })
    }
}

async fn answer(
    broker: &Broker,
    source: &Source,
    (view, link): (&View, &str),
    (question, metadata): (&Question, &[String]),
) -> Result<Answer, Refusal> {
    Ok(match question {
        Question::Ends { topics } => Answer::Ends(ends(source, (view, link), topics).await?),
        Question::Read { partition, offset } => {
            Answer::Read(source.read(partition, *offset).await?)
        }
        Question::SetFence { topics, is_fenced: true } => {
            broker.fence(link, source, topics).await.map(|()| Answer::Done)?
        }
        Question::SetFence { topics, .. } => {
            broker.unfence(link, source, topics).await.map(|()| Answer::Done)?
        }
        Question::CheckFence => source.check_fence("add").await.map(|()| Answer::Done)?,
        Question::NewProducer => {
            source.new_producer().await.map(|(id, epoch)| Answer::Producer(id, epoch))?
        }
        Question::Write { partition, offset, batches } => {
            Answer::Written(write(source, partition, *offset, batches).await?)
        }
        Question::Commit { group, offsets, dry_run } => {
            let metadata = metadata.iter().cloned().chain(std::iter::repeat(String::new()));
            let offsets = Vec::from_iter(
                offsets.iter().zip(metadata).map(|((id, offset), it)| (id.clone(), *offset, it)),
            );
            source.commit(group, &offsets, *dry_run).await.map(|()| Answer::Done)?
        }
        Question::WriteLimits { topics } => Answer::WriteLimits(
            source.write_limits(topics, &broker.own_fences(link, topics)).await?,
        ),
    })
}

async fn ends(
    source: &Source,
    (view, link): (&View, &str),
    topics: &[String],
) -> Result<BTreeMap<TopicPartition, Result<SourceEnds, Refusal>>, Refusal> {
    let (layout, mut found, mut partitions) =
        (source.layout(Some(topics)).await?, BTreeMap::new(), Vec::new());
    for name in topics {
        let id = |partition| TopicPartition { topic: name.as_str().into(), partition };
        let mirror = mirror(view, link, name)?;
        match layout.topic(name) {
            Ok(it) if !mirror.has_source(it.topic_id) => {
                let message = format!("{name} was deleted and created again at the source");
                found.insert(id(0), Err(Refusal::new(ErrorCode::InconsistentTopicId, message)));
            }
            Ok(topic) => partitions.extend((0..).take(topic.leaders.len()).map(id)),
            Err(refusal) => _ = found.insert(id(0), Err(refusal)),
        }
    }
    // In this order, so that equal offsets mean that no transaction was open.
    let starts = source.offsets(&layout, &partitions, Bound::Start).await;
    let stable = source.offsets(&layout, &partitions, Bound::LastStable).await;
    let highest = source.offsets(&layout, &partitions, Bound::HighWatermark).await;
    for (((id, start), stable), highest) in
        starts.into_iter().zip(stable.into_values()).zip(highest.into_values())
    {
        let ends =
            || Ok(SourceEnds { start: start?, last_stable: stable?, high_watermark: highest? });
        found.insert(id, ends());
    }
    Ok(found)
}

async fn write(
    source: &Source,
    id: &TopicPartition,
    mut offset: Offset,
    bytes: &[u8],
) -> Result<Offset, Refusal> {
    let (layout, deadline) =
        (source.layout(Some(&[id.topic.to_string()])).await?, time::now() + WRITE_MAX);
    // A rollback that runs beside this one may have written these records. The caller then compares again.
    for end in
        source.offsets(&layout, std::slice::from_ref(id), Bound::HighWatermark).await.into_values()
    {
        let end = end?;
        if end != offset {
            let message = format!(
                "{id} ends at {end} at the source instead of {offset}; is another rollback running?"
            );
            return Err(Refusal::new(ErrorCode::OffsetNotAvailable, message));
        }
    }
    for batch in batches(bytes) {
        let batch = batch
            .map_err(|refusal| Refusal::new(ErrorCode::InvalidRequest, refusal.to_string()))?;
        let written_at = source.write(&layout, id, batch.bytes).await?;
        if written_at != offset {
            let message = format!(
                "another producer writes to {id} at the source: expected offset {offset}, got {written_at}"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        offset += i64::from(batch.header.record_count);
        if time::now() >= deadline {
            break;
        }
    }
    Ok(offset)
}
