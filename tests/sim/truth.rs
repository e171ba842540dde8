//! What must hold, looked at after every step (replication.md 7, by number), and what clients were told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use kontiki_broker::broker::{Broker, Partition};
use kontiki_control::metadata::{MetadataDelta, MetadataImage, PartitionImage};
use kontiki_protocol::record::{DECOMPRESSED_SIZE_MAX, batches, records};
use kontiki_storage::storage::PartitionLog;
use kontiki_protocol::types::simulation::random;
use kontiki_protocol::types::{LeaderEpoch, MetadataIndex, NodeId, Offset, TopicIdPartition};

use crate::clients::TOPIC;
use crate::cluster::Cluster;
use crate::invariants;

/// A record of a producer: whose, and which of its.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Written {
    pub(crate) producer: u32,
    pub(crate) number: u32,
}

#[derive(Default)]
pub(crate) struct Truth {
    /// Everything below any high watermark that was ever exposed.
    committed: BTreeMap<TopicIdPartition, Vec<(LeaderEpoch, Written)>>,
    /// How far each living replica has been compared with it.
    exposed: BTreeMap<(NodeId, TopicIdPartition), Offset>,
    seen: BTreeMap<(NodeId, TopicIdPartition), (Weak<Partition>, [i64; 5])>,
    touched: BTreeSet<(NodeId, TopicIdPartition)>,
    /// Each replica's `min.insync.replicas` before and after the last step of its node.
    minimums: BTreeMap<(NodeId, TopicIdPartition), [Option<u32>; 2]>,
    acknowledged: Vec<(TopicIdPartition, Offset, Written)>,
    latest: Arc<MetadataImage>,
    /// The largest index of the metadata that an answer of a controller was built on.
    answered_index: MetadataIndex,
    /// The leadership whose beginning was looked at last.
    begun: BTreeMap<TopicIdPartition, LeaderEpoch>,
    leaders_by_term: BTreeMap<u64, NodeId>,
    /// The largest answer to "latest", per partition.
    latest_offsets: BTreeMap<TopicIdPartition, Offset>,
    /// How far a client has asked to delete records.
    trimmed: BTreeMap<TopicIdPartition, Offset>,
    checks: u64,
    /// True once these invariants are checked for the last time. Clients may still get answers.
    has_ended: bool,
}

fn offset(index: usize) -> Offset {
    Offset::try_from(index).expect("logs are short here")
}

fn index(offset: Offset) -> usize {
    usize::try_from(offset).expect("offsets are not negative")
}

/// The records of `[from, to)`, from the file.
pub(crate) fn read(log: &PartitionLog, from: Offset, to: Offset) -> Vec<(LeaderEpoch, Written)> {
    let mut found = Vec::new();
    let mut next = from;
    while next < to {
        let slice = log.read(next, to, 1 << 20, true).expect("a sound log");
        assert!(!slice.is_empty(), "the log ends at {next}, before {to}");
        next = slice.next_offset;
        let mut bytes = Vec::new();
        slice.read_into(&mut bytes).expect("a sound log");
        for batch in batches(&bytes) {
            let batch = batch.expect("a sound log");
            let records = records(&batch, DECOMPRESSED_SIZE_MAX).expect("a sound batch");
            for record in records.iter() {
                let record = record.expect("a sound record");
                if (from..to).contains(&record.offset) {
                    let value = record.value.expect("a value");
                    let number = |at: usize| {
                        u32::from_be_bytes(value[at..at + 4].try_into().expect("four bytes"))
                    };
                    let written = Written { producer: number(0), number: number(4) };
                    found.push((batch.header.leader_epoch, written));
                }
            }
        }
    }
    found
}

impl Truth {
    /// Notes whether the replica has changed since the last look, or is another one.
    fn look_at(&mut self, node: NodeId, partition: &Arc<Partition>) {
        let (key, log) = ((node, partition.id()), partition.log());
        let offsets = [
            log.start_offset(),
            log.durable_end_offset(),
            log.end_offset(),
            partition.high_watermark(),
            partition.leader_epoch().0.into(),
        ];
        let minimums = self.minimums.entry(key).or_default();
        *minimums = [minimums[1], log.config().min_insync_replicas];
        let before = self.seen.insert(key, (Arc::downgrade(partition), offsets));
        let before = before.filter(|it| it.0.as_ptr() == Arc::as_ptr(partition));
        if before.is_none() {
            self.exposed.remove(&key);
        }
        if before.is_none_or(|it| it.1 != offsets) {
            self.touched.insert(key);
        }
    }

    pub(crate) fn allow_trim(&mut self, id: TopicIdPartition, up_to: Offset) {
        let trimmed = self.trimmed.entry(id).or_default();
        *trimmed = up_to.max(*trimmed);
    }

    /// A producer was told that its record counts (10).
    pub(crate) fn acknowledge(&mut self, id: TopicIdPartition, at: Offset, written: Written) {
        if self.has_ended {
            return;
        }
        let committed = self.committed.get(&id).and_then(|all| all.get(index(at)));
        assert_eq!(
            committed.map(|(_, written)| *written),
            Some(written),
            "acknowledged at {at}, but this is what is committed there (INV-10, INV-18)"
        );
        self.acknowledged.push((id, at, written));
    }

    /// "Latest" was asked of the present leader and answered (12).
    pub(crate) fn answer_latest(&mut self, id: TopicIdPartition, epoch: LeaderEpoch, at: Offset) {
        if self.has_ended || self.latest.partition(id).is_none_or(|state| state.leader_epoch != epoch) {
            return;
        }
        let largest = self.latest_offsets.entry(id).or_insert(at);
        assert!(at >= *largest, "the latest offset was {largest}, and is {at} (INV-12)");
        *largest = at;
    }

    pub(crate) fn answered_index(&self) -> MetadataIndex {
        self.answered_index
    }

    /// A controller has answered from the metadata at `index`. When it was asked, somebody had been answered from those
    /// at `known` (8).
    pub(crate) fn answer_index(&mut self, known: MetadataIndex, index: MetadataIndex) {
        assert!(index >= known || self.has_ended, "answered from metadata {index}, after {known} was (INV-8)");
        self.answered_index = self.answered_index.max(index);
    }

    /// What a consumer was given (12).
    pub(crate) fn consume(
        &self,
        id: TopicIdPartition,
        from: Offset,
        found: &[(LeaderEpoch, Written)],
    ) {
        if self.has_ended {
            return;
        }
        let committed = self.committed.get(&id).map_or(&[][..], |all| all);
        let expected = committed.get(index(from)..index(from) + found.len());
        assert_eq!(expected, Some(found), "a consumer reads something else at {from} (INV-12)");
    }

    fn expose(&mut self, node: NodeId, partition: &Partition, high_watermark: Offset) {
        let id = partition.id();
        let exposed = self.exposed.entry((node, id)).or_insert(0);
        if high_watermark <= *exposed {
            return;
        }
        // What was deleted in the meantime is known from others.
        let from = partition.log().start_offset().clamp(*exposed, high_watermark);
        let found = read(partition.log(), from, high_watermark);
        let committed = self.committed.entry(id).or_default();
        assert!(index(from) <= committed.len(), "{node} has deleted what was never committed");
        for (at, record) in (index(from)..).zip(found) {
            match committed.get(at) {
                Some(known) => assert_eq!(
                    record, *known,
                    "{node} exposes another record at {at} (INV-11, INV-12)"
                ),
                None => committed.push(record),
            }
        }
        *exposed = high_watermark;
    }

    /// Everything that was exposed is in this log, which counts up to `end` (14, 16).
    fn check_complete(&self, node: NodeId, partition: &Partition, end: Offset, why: &str) {
        let committed = self.committed.get(&partition.id()).map_or(&[][..], |all| all);
        assert!(
            end >= offset(committed.len()),
            "{node} {why}, vouching for {end} of {} committed records",
            committed.len()
        );
        let start = partition.log().start_offset();
        let own = read(partition.log(), start, offset(committed.len()));
        let expected = &committed[index(start)..];
        assert_eq!(own, expected, "{node} {why} with other records than were committed");
    }
}

/// Up to where a replica must have the committed records. Without a sync quorum, it must have synced them (37).
fn vouched_end(image: &MetadataImage, partition: &Partition) -> Offset {
    let has_quorum = image.sync_quorum(partition.id()).is_some();
    // The drill must find the loss of a record that such a bug causes.
    let is_drill = crate::majority::BUGS.iter().any(|it| it.is_present());
    if has_quorum || is_drill { partition.log().end_offset() } else { partition.log().durable_end_offset() }
}

/// Whether the image knows this life of the broker.
fn is_registered(image: &MetadataImage, broker: &Broker) -> bool {
    image.broker(broker.node_id()).is_some_and(|registered| {
        registered.registration.incarnation == broker.identity().incarnation
    })
}

impl Cluster {
    pub(crate) fn acknowledged(&self) -> usize {
        self.truth.lock().acknowledged.len()
    }

    /// After every step, with the node that has made it.
    pub(crate) fn check(&self, node: Option<NodeId>) {
        let Some((_, life)) = node.and_then(|node| self.life(node)) else { return };
        let mut truth = self.truth.lock();
        let truth = &mut *truth;
        if truth.has_ended {
            truth.latest = life.quorum().image();
            return;
        }
        truth.checks += 1;
        let newest = life.quorum().image();
        if newest.index > truth.latest.index {
            let before = std::mem::replace(&mut truth.latest, newest);
            self.check_changes(truth, &before);
        }
        if let Some((broker, topic)) = life.broker().zip(truth.latest.topic(TOPIC).cloned()) {
            for partition in topic.partition_ids().filter_map(|id| broker.partition(id)) {
                truth.look_at(broker.node_id(), &partition);
            }
        }
        let touched: BTreeSet<_> = std::mem::take(&mut truth.touched);
        for (node, id) in &touched {
            let Some(broker) = self.broker(*node) else { continue };
            let Some(partition) = broker.partition(*id) else { continue };
            // A failing disk may leave a cut half done.
            let is_broken = !partition.log().is_online() || partition.log().is_damaged();
            Self::check_beginning(truth, *node, &partition);
            let status = partition.status();
            let (start, end) = (status.ends.start, status.ends.end);
            if truth.checks.is_multiple_of(16) {
                let pushed = partition.append_from_leader(u32::MAX, end, &[], end, start);
                assert!(pushed.is_err(), "{node} applies a push of another subscription");
            }
            let trimmed = truth.trimmed.get(id).copied().unwrap_or(0);
            assert!(
                is_broken || start <= trimmed,
                "{node} starts at {start}, but records were deleted up to {trimmed} only (INV-10)"
            );
            assert!(
                is_broken || (start..=end).contains(&status.high_watermark),
                "{node}: high watermark {} outside of {start}..={end}",
                status.high_watermark
            );
            let moved = truth.exposed.get(&(*node, *id)).copied().unwrap_or(0);
            if let Some(leading) = &status.leading
                && status.high_watermark > moved
                && moved > 0
                // In one step, a leader can be elected under the old minimum, and then get the new one.
                && truth.minimums.get(&(*node, *id)).is_none_or(|[old, new]| old == new)
            {
                assert!(
                    leading.isr.len() >= leading.min_isr,
                    "{node} moves the high watermark with {:?} in sync, {} are needed (17)",
                    leading.isr,
                    leading.min_isr
                );
            }
            if !partition.log().is_damaged() {
                truth.expose(*node, &partition, status.high_watermark);
            }
        }
        let ids: BTreeSet<_> = touched.iter().map(|(_, id)| *id).collect();
        for id in ids {
            self.check_high_watermark(truth, id);
        }
        if truth.checks.is_multiple_of(32) {
            self.check_terms(truth);
        }
    }

    /// 3, of the quorum.
    fn check_terms(&self, truth: &mut Truth) {
        for (node, life) in self.lives() {
            let status = life.quorum().status();
            if let Some(leader) = status.leader_id {
                let known = *truth.leaders_by_term.entry(status.term).or_insert(leader);
                assert_eq!(known, leader, "two leaders of term {}, {node} says", status.term);
            }
        }
    }

    /// 14 and 16, of what the controller has just decided.
    fn check_changes(&self, truth: &mut Truth, before: &Arc<MetadataImage>) {
        let latest = truth.latest.clone();
        self.note(|| format!("image {} {:032x}", latest.index, latest.digest));
        for change in MetadataDelta::between(before, &latest).partitions {
            let id = change.partition;
            let Some(new) = change.new else {
                truth.committed.remove(&id);
                continue;
            };
            let old = change.old;
            let led = old.as_ref().map(|old| (old.leader, old.leader_epoch));
            let is_member = |node: &NodeId| {
                old.as_ref().is_some_and(|old: &Arc<PartitionImage>| old.isr.contains(node))
            };
            self.note(|| format!("{id:?}: {new:?}"));
            if led != Some((new.leader, new.leader_epoch)) {
                self.check_if_alive(truth, &latest, new.leader, id, "was elected (INV-14)");
            }
            for member in new.isr.iter().filter(|member| !is_member(member)) {
                self.check_if_alive(truth, &latest, *member, id, "was put into the ISR (INV-16)");
self.check_admitted_life(&latest, *member, id);
            }
            for node in self.plan.node_ids() {
                truth.touched.insert((node, id));
            }
        }
    }

    /// 16: the leader has proposed the life that is registered, and no earlier one, which may have had more records.
    fn check_admitted_life(&self, image: &MetadataImage, node: NodeId, id: TopicIdPartition) -> Option<()> {
        let state = image.partition(id)?;
        let pending = self.broker(state.leader)?.partition(id)?.pending_alter();
        let pending = pending.filter(|it| it.leader_epoch == state.leader_epoch && it.partition_epoch < state.partition_epoch)?;
        let proposed = pending.isr.iter().find(|it| it.0 == node)?.1;
        assert_eq!(proposed, image.broker(node)?.broker_epoch, "{node} joins the ISR with another broker epoch (INV-16)");
        Some(())
    }

    fn check_if_alive(
        &self,
        truth: &Truth,
        image: &MetadataImage,
        node: NodeId,
        id: TopicIdPartition,
        why: &str,
    ) {
        if let Some(broker) = self.broker(node)
            && is_registered(image, &broker)
            && let Some(partition) = broker.partition(id).filter(|it| it.log().is_online())
        {
            truth.check_complete(node, &partition, vouched_end(image, &partition), why);
        }
    }

    /// 14, when an elected leader begins to lead: it may have come back only since.
    fn check_beginning(truth: &mut Truth, node: NodeId, partition: &Partition) {
        let (id, epoch) = (partition.id(), partition.leader_epoch());
        let elected = truth.latest.partition(id).map(|state| (state.leader, state.leader_epoch));
        if elected == Some((node, epoch))
            && partition.is_leader()
            && truth.begun.insert(id, epoch) != Some(epoch)
        {
            truth.check_complete(node, partition, partition.log().end_offset(), "leads (INV-14)");
        }
    }

    /// 11: a leader of the present epoch has not passed what any member of the ISR vouches for.
    fn check_high_watermark(&self, truth: &Truth, id: TopicIdPartition) {
        let Some(state) = truth.latest.partition(id) else { return };
        let leader = self.broker(state.leader);
        let leading = leader.and_then(|broker| broker.partition(id));
        let Some(leading) = leading else { return };
        if leading.leader_epoch() != state.leader_epoch || !leading.is_leader() {
            return;
        }
        let high_watermark = leading.high_watermark();
        let status = leading.status();
        let proposed = leading.pending_alter().map(|pending| pending.isr).unwrap_or_default();
        for member in &state.isr {
            let committed = status.leading.as_ref().is_some_and(|it| it.isr.contains(member));
            assert!(
                committed || proposed.iter().any(|(node, _)| node == member),
                "{member} is in the ISR {:?}, but not in what leader {} takes for it (INV-11): {status:?}",
                state.isr,
                state.leader
            );
            let Some(broker) = self.broker(*member) else { continue };
            let vouched = broker
                .partition(id)
                .filter(|_| is_registered(&truth.latest, &broker))
                .map(|partition| vouched_end(&truth.latest, &partition));
            assert!(
                vouched.is_none_or(|vouched| high_watermark <= vouched),
                "leader {} has {high_watermark}, ISR member {member} only {vouched:?} (INV-11)",
                state.leader
            );
        }
    }

    fn topic_partitions(image: &MetadataImage) -> Vec<(TopicIdPartition, Arc<PartitionImage>)> {
        let of_topic = |topic: &Arc<kontiki_control::metadata::TopicImage>| {
            let topic_id = topic.topic_id;
            (0..)
                .zip(topic.partitions.clone())
                .map(move |(partition, state)| (TopicIdPartition { topic_id, partition }, state))
                .collect::<Vec<_>>()
        };
        image.topics.values().flat_map(of_topic).collect()
    }

    /// Everybody is there, and in sync, and all moves are complete (25).
    pub(crate) fn is_whole(&self) -> bool {
        let image = self.truth.lock().latest.clone();
        let nodes = self.plan.node_ids().count();
        let brokers = self.brokers();
        brokers.len() == nodes
            && brokers.iter().all(|broker| {
                let registered = image.broker(broker.node_id());
                is_registered(&image, broker) && registered.is_some_and(|it| !it.fenced)
            })
            && Self::topic_partitions(&image).iter().all(|(_, state)| {
                let is_settled = state.adding.is_empty() && state.removing.is_empty();
                is_settled && state.isr.len() == state.replicas.len()
            })
    }

    /// Whether others have everything that counts, should this node lose what is not on its disk. Somebody in an ISR who
    /// does not live may have lost it too: that would be one loss more than a minimum of two in sync stands.
    pub(crate) fn is_backed(&self, node: NodeId) -> bool {
        let truth = self.truth.lock();
        let image = &truth.latest;
        let brokers = self.brokers();
        let lives = |member: NodeId| {
            brokers.iter().any(|broker| broker.node_id() == member && is_registered(image, broker))
        };
        Self::topic_partitions(image).iter().filter(|(id, _)| truth.committed.contains_key(id)).all(
            |(_, state)| {
                let others = || state.isr.iter().filter(|member| **member != node);
                others().next().is_some() && others().all(|member| lives(*member))
            },
        )
    }

    /// Whether no partition needs this node to be led again: who is unregistered is not waited for.
    pub(crate) fn is_dispensable(&self, node: NodeId) -> bool {
        let image = self.truth.lock().latest.clone();
        Self::topic_partitions(&image).iter().all(|(_, state)| {
            state.replicas.len() == 1 || state.isr.iter().any(|member| *member != node)
        })
    }

    /// Who leads one of the partitions, as the controller has it.
    pub(crate) fn any_leader(&self) -> Option<NodeId> {
        let image = self.truth.lock().latest.clone();
        let leaders = Self::topic_partitions(&image);
        let leaders: Vec<_> = leaders.iter().filter_map(|(_, it)| it.leader.known()).collect();
        leaders.get(random(|random| random.below(leaders.len()))).copied()
    }

    /// Whether the controller has it lead anything.
    pub(crate) fn is_leader(&self, node: NodeId) -> bool {
        let image = self.truth.lock().latest.clone();
        Self::topic_partitions(&image).iter().any(|(_, state)| state.leader == node)
    }

    /// All replicas have the same, and know it.
    pub(crate) fn is_quiet(&self) -> bool {
        let image = self.truth.lock().latest.clone();
        let lives = self.lives();
        lives.iter().all(|(_, life)| life.quorum().image().index == image.index)
            && Self::topic_partitions(&image).iter().all(|(id, state)| {
                let ends: BTreeSet<_> = state
                    .replicas
                    .iter()
                    .map(|node| {
                        let partition = self.broker(*node)?.partition(*id)?;
                        Some((partition.high_watermark(), partition.log().end_offset()))
                    })
                    .collect();
                ends.len() == 1 && ends.first().is_some_and(|end| end.is_some_and(|(h, e)| h == e))
            })
    }

    pub(crate) fn check_end(&self) {
        let mut truth = self.truth.lock();
        for (id, state) in Self::topic_partitions(&truth.latest) {
            let log = truth.committed.remove(&id).unwrap_or_default();
            for node in &state.replicas {
                let partition = self.broker(*node).and_then(|broker| broker.partition(id));
                let own = partition.expect("it is held").log().clone();
                let start = own.start_offset();
                let found = read(&own, start, own.end_offset());
                assert_eq!(found, log[index(start)..], "{node} differs in {id:?} (INV-13)");
            }
            for (of, at, written) in &truth.acknowledged {
                if *of == id {
                    let found = log.get(index(*at)).map(|(_, found)| *found);
                    assert_eq!(found, Some(*written), "acknowledged at {at} (INV-10)");
                }
            }
            let mut last = BTreeMap::<_, u32>::new();
            for (_, written) in &log {
                let expected = last.get(&written.producer).map_or(0, |last| last + 1);
                assert_eq!(written.number, expected, "of producer {} (INV-21)", written.producer);
                last.insert(written.producer, written.number);
            }
        }
        self.check_terms(&mut truth);
        invariants::check(&self.witness, &truth.latest);
        truth.has_ended = true;
    }

    /// For whoever waits for it.
    pub(crate) fn describe(&self) -> String {
        let image = self.truth.lock().latest.clone();
        let lives = self.lives();
        let indexes: Vec<_> = lives
            .iter()
            .map(|(node, life)| {
                let status = life.quorum().status();
                (node.0, life.quorum().image().index, status.term, status.leader_id)
            })
            .collect();
        let states: Vec<_> = Self::topic_partitions(&image)
            .iter()
            .map(|(_, s)| (s.leader, s.leader_epoch, s.isr.clone(), s.elr.clone()))
            .collect();
        let fenced: Vec<_> = image.brokers.values().map(|it| it.fenced).collect();
        let replicas: Vec<_> = self
            .brokers()
            .iter()
            .flat_map(|broker| broker.logs().all().into_iter().map(move |log| (broker, log.id())))
            .filter_map(|(broker, id)| Some((broker.node_id(), broker.partition(id)?.status())))
            .filter(|(_, status)| status.ends.end > 0)
            .collect();
        format!(
            "nodes {indexes:?}, fenced {fenced:?}, partitions {states:?}, replicas {replicas:?}"
        )
    }
}
