//! Compares mirrors with their source, batch by batch.
//!
//! The two sides compact at different times. Where their batches differ, the records that both have must be equal, and so
//! must the latest committed value of each key.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::logs::{Batches, Held, Side, unreadable};
use super::resync::unmirrored;
use super::views::missing_start;
use super::{Calls, Ends, POLL, concerns};
use crate::broker::link::questions::{ANSWER_MAX, SourceEnds};
use crate::broker::link::status::{LinkStatus, MirrorStatus};
use crate::broker::link::sync::Subject;
use crate::client::{LogReader, OffsetQuery};
use crate::compare::latest::Latest;
use crate::metadata::link::MirrorState;
use crate::protocol::ErrorCode;
use crate::record::first_conflict;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, Offset, TopicIdPartition};
use crate::{ClusterService, Result};

/// How long a verification waits for active mirrors to reach the end offsets that the source had when it began.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);
const PARTITIONS_AT_ONCE: usize = 4;
/// The most record keys of one cluster that are held in memory at once, at about 40 bytes each.
const KEYS_MAX: usize = 250_000;
/// The most attempts to compare one partition. The comparison restarts if retention deletes the
/// records that it is reading.
const ATTEMPTS: usize = 5;

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct Verification {
    pub link: String,
    pub equal: bool,
    pub partitions: Vec<VerifiedPartition>,
    /// Topics and partitions of the source that could not be compared.
    pub problems: Vec<String>,
    /// Warnings about selected topics that the operator has chosen not to mirror.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct VerifiedPartition {
    pub topic: String,
    pub partition: i32,
    /// The start of the offset range that was compared.
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub bytes: u64,
    pub difference: Option<String>,
}

struct Verifier<'a> {
    calls: Calls<'a>,
    reader: LogReader,
    compacted: BTreeSet<String>,
    on_bytes: &'a (dyn Fn(u64) + Sync),
}

impl ClusterService {
    /// Compares the mirrors of `topics` with their source; if `topics` is empty, all mirrors of the link. `on_bytes` is
    /// called with the size of each compared batch.
    pub async fn verify_link(
        &self,
        context: &RequestContext,
        name: &str,
        topics: &[String],
        on_bytes: &(dyn Fn(u64) + Sync),
    ) -> Result<Verification> {
        let calls = self.link_calls(context, AclOperation::Describe, name).await?;
        if self.policy.allows(context, AclOperation::Alter, Resource::Cluster) {
            // A caller without that permission gets the notes of the last pass.
            match calls.sync(&[], Instant::now() + ANSWER_MAX).await {
                Err(error) if !error.is_access_denied() => return Err(error),
                _ => {}
            }
        }
        let mut status = self.visible_link(context, calls.status().await?);
        let chosen = status.choose(topics)?;
        let mut verifier = Verifier {
            calls,
            reader: LogReader::new(calls.admin),
            compacted: BTreeSet::new(),
            on_bytes,
        };
        for topic in &chosen {
            self.policy.authorize(context, AclOperation::Read, Resource::Topic(topic))?;
            let configs = self
                .describe_configs(context, ConfigResource::Topic(topic.as_str().into()))
                .await?;
            let policy = configs
                .iter()
                .find(|it| it.name == "cleanup.policy")
                .and_then(|it| it.value.as_deref());
            verifier
                .compacted
                .extend(policy.is_some_and(|it| it.contains("compact")).then(|| topic.clone()));
        }
        let deadline = Instant::now() + CATCH_UP_WITHIN;
        let mut ends = calls.ends(&chosen).await?;
        while is_catching_up(&status, &chosen, &ends) && Instant::now() < deadline {
            sleep(POLL).await;
            if ends.values().any(std::result::Result::is_err) {
                ends = calls.ends(&chosen).await?;
            }
            status = self.visible_link(context, calls.status().await?);
        }
        verifier.reader.refresh().await?;
        let mut problems = omissions(&status, topics, &ends);
        let notes = status.sync.iter().flat_map(|it| &it.notes);
        let warnings = notes
            .filter(|it| !it.is_problem && unmirrored(it).is_some() && concerns(it, topics))
            .map(ToString::to_string)
            .collect();
        // After the starts here, because retention at the source moves both.
        for (name, now) in calls.ends(&chosen).await? {
            if let (Some(Ok(source)), Ok(now)) = (ends.get_mut(&name), now) {
                source.start = now.start;
            }
        }
        let mut compared = Vec::new();
        for mirror in status.mirrors_of(&chosen) {
            match ends.get(&mirror.name) {
                Some(Ok(source)) => compared.push(Box::pin(verifier.partition(mirror, *source))),
                Some(Err(_)) => {}
                None => problems.push(format!("{}: the source does not tell its end", mirror.name)),
            }
        }
        let mut partitions = Vec::new();
        while !compared.is_empty() {
            let next: Vec<_> = compared.drain(..compared.len().min(PARTITIONS_AT_ONCE)).collect();
            for verified in join_all(next).await {
                partitions.push(verified?);
            }
        }
        let equal = problems.is_empty() && partitions.iter().all(|it| it.difference.is_none());
        Ok(Verification { link: name.to_owned(), equal, partitions, problems, warnings })
    }
}

fn is_catching_up(status: &LinkStatus, topics: &[String], ends: &Ends) -> bool {
    status.mirrors_of(topics).filter(|it| it.state == MirrorState::Active).any(|it| {
        match ends.get(&it.name) {
            Some(Ok(source)) => {
                it.leader.as_ref().is_none_or(|here| here.high_watermark < source.high_watermark)
            }
            _ => true,
        }
    })
}

/// Describes the source's topics and partitions that cannot be compared, for example because they are not mirrored.
fn omissions(status: &LinkStatus, named: &[String], ends: &Ends) -> Vec<String> {
    let mut found = Vec::new();
    for (name, end) in ends {
        let is_mirrored = status.mirrors.binary_search_by(|it| it.name.cmp(name)).is_ok();
        match end {
            Err(refusal) => found.push(format!("{name}: {}", refusal.message)),
            Ok(_) if !is_mirrored => found.push(format!("{name}: it is not mirrored")),
            Ok(_) => {}
        }
    }
    let notes = status.sync.iter().flat_map(|it| &it.notes);
    let of_topics = notes.filter(|it| {
        it.is_problem && matches!(it.subject, Subject::Topic(_)) && concerns(it, named)
    });
    found.extend(of_topics.map(ToString::to_string));
    if named.is_empty() && status.hidden_topics > 0 {
        found.push(format!(
            "this user may not describe {} of the link's topics",
            status.hidden_topics
        ));
    }
    found
}

impl Verifier<'_> {
    async fn partition(
        &self,
        mirror: &MirrorStatus,
        mut source: SourceEnds,
    ) -> Result<VerifiedPartition> {
        let (name, mut attempts) = (&mirror.name, 1..ATTEMPTS);
        let id = TopicIdPartition { topic_id: mirror.topic_id, partition: name.partition };
        let local = async |query| {
            Ok::<_, crate::client::Error>(
                self.reader.offsets(&[id], query).await?.remove(&id).unwrap_or(0),
            )
        };
        let copied_end = match &mirror.cut_over {
            Some(cut_over) => cut_over.offset,
            None => Box::pin(local(OffsetQuery::Latest)).await?,
        };
        let end_offset = copied_end.min(source.high_watermark);
        loop {
            let here_start = Box::pin(local(OffsetQuery::Earliest)).await?;
            let start_offset = here_start.max(source.start).min(end_offset);
            let (topic, partition) = (name.topic.to_string(), name.partition);
            let mut verified = VerifiedPartition {
                topic,
                partition,
                start_offset,
                end_offset,
                bytes: 0,
                difference: None,
            };
            let sides = [Side::Here(&self.reader, id), Side::Source(self.calls, name)];
            match Box::pin(self.compare(sides, &mut verified)).await {
                Err(error)
                    if error.code() == Some(ErrorCode::OffsetOutOfRange)
                        && attempts.next().is_some() =>
                {
                    let ends = self.calls.ends(&[name.topic.to_string()]).await?;
                    source.start = ends
                        .get(name)
                        .and_then(|it| it.as_ref().ok())
                        .map_or(source.start, |it| it.start);
                    continue;
                }
                found => verified.difference = found?,
            }
            let source_end = source.high_watermark;
            verified.difference = verified.difference.or_else(|| match mirror.state {
                MirrorState::Failed => mirror.failure.clone(),
                MirrorState::RolledBack => None,
                _ if copied_end < source_end => {
                    Some(format!("it lacks the source's offsets from {copied_end} to {source_end}"))
                }
                _ => missing_start(mirror, source.start),
            });
            return Ok(verified);
        }
    }

    async fn compare(
        &self,
        sides: [Side<'_>; 2],
        verified: &mut VerifiedPartition,
    ) -> Result<Option<String>> {
        let offsets = verified.start_offset..verified.end_offset;
        let [mut here, mut there] = sides.map(|side| Batches::new(side, offsets.clone()));
        let (mut ours, mut theirs) =
            (here.next_with_records().await?, there.next_with_records().await?);
        let (is_compacted, mut compacts_differently) =
            (self.compacted.contains(&verified.topic), false);
        while ours.is_some() || theirs.is_some() {
            let end_of = |held: &Option<Held>| {
                held.as_ref().map_or(Offset::MAX, |it| it.header.next_offset())
            };
            let (our_end, their_end) = (end_of(&ours), end_of(&theirs));
            if let Some((offset, what)) = mismatch(ours.as_ref(), theirs.as_ref()) {
                if let Some((ours, theirs)) = ours.as_ref().zip(theirs.as_ref())
                    && let Some(offset) =
                        first_conflict(&ours.batch(), &theirs.batch()).map_err(unreadable)?
                {
                    return Ok(Some(format!("the records at offset {offset} differ")));
                }
                if !is_compacted {
                    return Ok(Some(format!("the batch at offset {offset} {what}")));
                }
                compacts_differently = true;
            }
            if our_end <= their_end {
                let size = ours.as_ref().map_or(0, |it| it.bytes.len() as u64);
                verified.bytes += size;
                (self.on_bytes)(size);
                ours = here.next_with_records().await?;
            }
            if their_end <= our_end {
                theirs = there.next_with_records().await?;
            }
        }
        if compacts_differently { Box::pin(compare_keys(sides, offsets)).await } else { Ok(None) }
    }
}

/// Compares the next batch of each cluster. Unless they are identical, returns the lower base offset and a
/// description of the difference.
fn mismatch(ours: Option<&Held>, theirs: Option<&Held>) -> Option<(Offset, &'static str)> {
    // The length and the leader epoch lie between the offset and the checksummed part.
    const AFTER_EPOCH: usize = 16;
    let base = |held: Option<&Held>| held.map_or(Offset::MAX, |it| it.header.base_offset);
    match (ours, theirs) {
        _ if base(ours) < base(theirs) => Some((base(ours), "is missing at the source")),
        _ if base(theirs) < base(ours) => Some((base(theirs), "is missing here")),
        (Some(one), Some(other)) if one.bytes[AFTER_EPOCH..] != other.bytes[AFTER_EPOCH..] => {
            Some((base(ours), "differs"))
        }
        _ => None,
    }
}

async fn compare_keys(
    [here, there]: [Side<'_>; 2],
    offsets: Range<Offset>,
) -> Result<Option<String>> {
    let (mut next, mut suspected) = (Some(0), BTreeSet::new());
    while let Some(from) = next {
        let ours = latest(here, from..=u64::MAX, &offsets).await?;
        let theirs = latest(there, ours.hashes.clone(), &offsets).await?;
        let found = ours.differences(&theirs);
        // A cleaner can remove a tombstone after its key was read, so a difference must show twice.
        if let Some((offset, (what, side))) = found.iter().find(|it| suspected.contains(it.0)) {
            let side = if *side == "here" { "here" } else { "at the source" };
            return Ok(Some(format!("the record at offset {offset} differs: {what} only {side}")));
        }
        suspected = found.into_keys().collect();
        if suspected.is_empty() {
            next = theirs.hashes.end().checked_add(1);
        }
    }
    Ok(None)
}

/// Collects the latest entry of each key whose hash is in `hashes`. Reads beyond `offsets` too, because compaction may
/// have removed records in that range in favour of later ones.
async fn latest(
    side: Side<'_>,
    hashes: RangeInclusive<u64>,
    offsets: &Range<Offset>,
) -> Result<Latest> {
    let (mut latest, mut batches) =
        (Latest::new(hashes, KEYS_MAX, offsets.end), Batches::new(side, offsets.clone()));
    latest.start_offset = offsets.start;
    for is_last in [false, true] {
        while let Some(held) = batches.next().await? {
            latest.read(&held.bytes).map_err(unreadable)?;
        }
        if !is_last {
            batches.extend().await?;
        }
    }
    Ok(latest)
}
