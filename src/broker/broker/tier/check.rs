//! `kontiki tier check` and `kontiki tier repair`, on the leader of a partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::bucket::{Bucket, Listed};
use super::lead::Lead;
use super::{Error, Replica, Result};
use crate::broker::Broker;
use crate::broker::partition::Partition;
use crate::controller::Refusal;
use crate::metadata::tier::{Kind, ObjectId, Part};
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::storage::remote::{Folder, object_name};
use crate::types::gather::Gather;
use crate::types::tasks::boxed;
use crate::types::{Offset, TopicIdPartition, time};

/// After this time, one call of `kontiki tier check` downloads no further object from the bucket, so that the call is
/// answered before it times out.
const READ_FOR: Duration = Duration::from_secs(2);

/// The result of `kontiki tier check` for one partition. Its wire layout is frozen together with its call.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Checked {
    /// The number of data objects that the partition's object lists refer to.
    pub objects: u64,
    pub missing: Vec<Damage>,
    pub corrupt: Vec<Damage>,
    pub unreferenced: u64,
    /// The offset at which the next call must continue reading objects. `None` if the check is complete.
    pub next: Option<Offset>,
}

/// A missing or corrupt object, and the offsets that cannot be read without it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Damage {
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub name: String,
}

/// Returns the objects in `parts` that the bucket listing `listed` lacks or shows with the wrong size, each with its
/// error. Skips objects stored outside `folder`, such as those that a restored cluster shares with its original.
pub(super) fn lacking(folder: Folder, parts: &[Part], listed: &[Listed]) -> Vec<(Part, Error)> {
    let mut sizes =
        Vec::from_iter(listed.iter().filter(|it| it.is_whole).map(|it| (it.id, it.size)));
    sizes.sort_unstable();
    let problem = |part: &Part| {
        let name = || object_name(&part.id, folder.partition);
        let expected =
            u64::from(part.index_size) + if part.id.kind == Kind::Data { part.size } else { 0 };
        match sizes
            .binary_search_by_key(&ObjectId { is_restored: false, ..part.id }, |it| it.0)
            .map(|at| sizes[at].1)
        {
            Ok(size) if size == expected => None,
            Ok(size) => Some(Error::Corrupt {
                name: name(),
                reason: format!("{size} bytes instead of {expected}"),
            }),
            Err(_) => Some(Error::Missing(name())),
        }
    };
    parts
        .iter()
        .filter(|part| folder.owns(&part.id))
        .filter_map(|it| Some((*it, problem(it)?)))
        .collect()
}

impl Bucket {
    /// Returns, in offset order, the data objects reachable from `root`, a tiered partition's top-level object list.
    /// Fails unless a listing of the bucket shows each with the expected size.
    pub async fn find_objects(&self, root: &Part, partition: i32) -> Result<Vec<Part>> {
        let mut parts = self.read_closure(root, partition).await?;
        parts.retain(|it| it.id.kind == Kind::Data);
        parts.sort_unstable_by_key(|it| it.base);
        let folder =
            |it: &Part| ((it.id.cluster_id, it.id.topic_id), Folder::of(&it.id, partition));
        for folder in parts.iter().map(folder).gather::<BTreeMap<_, _>>().into_values() {
            let listed = self.list_objects(folder, None).await?;
            lacking(folder, &parts, &listed).into_iter().try_for_each(|(_, error)| Err(error))?;
        }
        Ok(parts)
    }
}

impl Checked {
    /// Adds the bucket object `part` to the check's result as missing or corrupt, according to `error`. Returns any
    /// other kind of error to the caller.
    fn note(&mut self, replica: &Replica, part: &Part, error: Error) -> Result<()> {
        let (found, name) = match &error {
            Error::Missing(name) => (&mut self.missing, name.clone()),
            Error::Corrupt { name, .. } => (&mut self.corrupt, name.clone()),
            _ => return Err(error),
        };
        found.push(Damage { start_offset: part.base, end_offset: part.end, name });
        replica.note_damage(part, &error);
        Ok(())
    }
}

/// Checks a partition's objects. If `reads_from` is `None`, compares the object lists with a listing of the bucket, and rereads
/// the objects known as corrupt. Otherwise downloads and verifies the objects from that offset on.
async fn check(
    partition: &Partition,
    replica: &Replica,
    reads_from: Option<Offset>,
) -> Result<Checked> {
    let (tiering, folder, mut checked) = (&replica.tiering, replica.folder, Checked::default());
    let (bucket, row) = (tiering.bucket()?, partition.log().tier().ok_or(Error::Superseded)?.row);
    if tiering.mark().is_some() {
        tiering.confirm_bucket().await?;
    }
    if reads_from.is_none() {
        replica.problems.lock().reads.clear();
    }
    let (deadline, suspects) = (time::now() + READ_FOR, replica.suspects());
    let (mut open, mut parts) = (Vec::from_iter(row.live_root().copied()), Vec::new());
    while let Some(part) = open.pop() {
        let is_wanted = reads_from.is_none_or(|from| part.end > from.max(row.start));
        let read = match part.id.kind {
            _ if !is_wanted => continue,
            Kind::Data if reads_from.is_some() && time::now() >= deadline => {
                checked.next = Some(part.base);
                break;
            }
            Kind::Data if reads_from.is_some() => {
                bucket.read_object(&part, folder.partition).await.map(drop)
            }
            // A listing of the own folder does not show it.
            Kind::Data if !folder.owns(&part.id) => {
                bucket.read_index(&part, folder.partition).await.map(drop)
            }
            Kind::Data => Ok(()),
            _ => bucket
                .read_list(&part, folder.partition)
                .await
                .map(|it| open.extend(it.parts.iter().rev())),
        };
        read.map(|()| parts.push(part)).or_else(|error| checked.note(replica, &part, error))?;
    }
    // The lists can be rebuilt behind the gap, so a trim need not reach further.
    if let Some(end) = replica.problems.lock().gap_end.filter(|end| *end > row.start) {
        let lists = checked.missing.iter_mut().chain(&mut checked.corrupt);
        for list in
            lists.filter(|it| it.name.rsplit('.').next() != Some("data") && it.start_offset < end)
        {
            list.end_offset = list.end_offset.min(end);
        }
    }
    checked.objects = row.root.map_or(0, |root| root.count);
    if reads_from.is_none() {
        let listed = bucket.list_objects(folder, None).await?;
        lacking(folder, &parts, &listed)
            .into_iter()
            .try_for_each(|(part, error)| checked.note(replica, &part, error))?;
        read_suspects(replica, &parts, deadline, &mut checked).await?;
        if checked.missing.is_empty() && checked.corrupt.is_empty() {
            replica.forget_damage(|id| suspects.contains(id));
        }
        let own = parts.iter().filter(|part| folder.owns(&part.id)).count();
        checked.unreferenced = (listed.len() + checked.missing.len()).saturating_sub(own) as u64;
    }
    Ok(checked)
}

/// Downloads again the data objects that were found damaged earlier, because a bucket listing does not show corruption.
/// Continues past `deadline` only while none is corrupt.
async fn read_suspects(
    replica: &Replica,
    parts: &[Part],
    deadline: Instant,
    checked: &mut Checked,
) -> Result<()> {
    let (bucket, suspects) = (replica.tiering.bucket()?, replica.suspects());
    for part in
        parts.iter().filter(|it| it.id.kind == Kind::Data && replica.is_among(&suspects, it))
    {
        if time::now() >= deadline && !checked.corrupt.is_empty() {
            break;
        }
        let name = object_name(&part.id, replica.folder.partition);
        if checked.missing.iter().chain(&checked.corrupt).any(|it| it.name == name) {
            continue;
        }
        match bucket.read_object(part, replica.folder.partition).await {
            Ok(_) => replica.forget_damage(|id| *id == part.id),
            Err(error) => checked.note(replica, part, error)?,
        }
    }
    Ok(())
}

impl Broker {
    pub async fn check_tier(
        &self,
        id: TopicIdPartition,
        reads_from: Option<Offset>,
    ) -> std::result::Result<Checked, Refusal> {
        let (partition, replica) = self.led_tier(id)?;
        self.on_tier(boxed(async move {
            let checked = check(&partition, &replica, reads_from).await;
            // The keeper repeats it if the controller is away.
            let _ = replica.share_damage(&partition).await;
            checked
        }))
        .await
    }

    /// Runs `kontiki tier repair` on a partition. Returns true if its tier metadata or an object changed. A metadata change can
    /// end the leader epoch, so the objects are then left to a second call.
    pub async fn repair_tier(
        &self,
        id: TopicIdPartition,
        discards: bool,
    ) -> std::result::Result<bool, Refusal> {
        let (partition, replica) = self.led_tier(id)?;
        self.on_tier(boxed(async move {
            let slot = replica.lead.upgrade().ok_or(Error::Superseded)?;
            let mut slot = slot.lock().await;
            let lead = Lead::current(&mut slot, &partition, &replica).await?;
            let lead = lead.ok_or(Error::Superseded)?;
            let is_marked_again = Box::pin(lead.restore_mark()).await?;
            lead.rebuild_at = time::now();
            if lead.repair(discards).await? {
                replica.problems.lock().lead = None;
                return Ok(true);
            }
            let is_changed = lead.repair_objects().await?;
            let mut problems = replica.problems.lock();
            (problems.lead, problems.eviction) = (None, None);
            problems.reads.clear();
            Ok(is_changed || is_marked_again)
        }))
        .await
    }

    pub(super) fn led_tier(
        &self,
        id: TopicIdPartition,
    ) -> std::result::Result<(Arc<Partition>, Arc<Replica>), Refusal> {
        let partition = self.partition(id).filter(|it| it.led_epoch().is_some());
        let replica = partition.as_ref().and_then(|it| it.tier.get().cloned());
        if replica.is_none()
            && let Some(problem) = partition.as_ref().and_then(|it| it.unlisted_problem())
        {
            return Err(Refusal::new(ErrorCode::KafkaStorageError, problem));
        }
        let topic = partition.as_ref().filter(|_| replica.is_none()).map(|it| &it.name().topic);
        if let Some(topic) = topic.filter(|it| !self.image().is_tiered(it)) {
            let message = format!(
                "{topic} is not tiered; if older metadata has forgotten that, set remote.storage.enable=true and its former retention"
            );
            return Err(Refusal::new(ErrorCode::KafkaStorageError, message));
        }
        partition.zip(replica).ok_or_else(|| {
            let message =
                format!("broker {} does not lead it as a tiered partition", self.node_id());
            Refusal::new(ErrorCode::NotLeaderOrFollower, message)
        })
    }

    /// Runs `work` on the tiered storage runtime. The work continues if the caller is cancelled.
    pub(super) async fn on_tier<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T>>,
    ) -> std::result::Result<T, Refusal> {
        let (sender, answer) = oneshot::channel();
        self.tiering.spawn(boxed(async move { _ = sender.send(work.await) }));
        let answer = answer.await.unwrap_or(Err(Error::Superseded));
        answer.map_err(|error| match error {
            Error::Superseded => Refusal::new(ErrorCode::NotLeaderOrFollower, error.to_string()),
            _ => Refusal::new(ErrorCode::KafkaStorageError, error.to_string()),
        })
    }
}
