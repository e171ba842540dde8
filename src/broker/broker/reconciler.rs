//! Makes the partitions of this broker match the metadata image (replication.md 1.8).
//!
//! Per image, however much lies between it and the one before, in this order: publish it; stop what is deleted; leaders;
//! followers; coordinators; configs; last the applied index, which heartbeats report and admin requests wait for.
//!
//! Runs on a thread of its own (see `Broker::start`): partition locks may be held over a write to a slow disk, which
//! must delay neither the control runtime nor other clients' requests.
//!
//! Invariant: nothing is acted on before the image knows this incarnation: earlier images tell of a previous life. No
//! file is created or synced here (but for the first topic that asks for page-cache durability where fsync is the
//! default, see [`Lives`]); logs make theirs at the first record.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::bridge_8;
use super::coordinator::Coordinators;
use super::deferred::Deferred;
use super::renames::Renames;
use super::deletions::{Deletions, Removal};
use super::disk_watch;
use super::link::{Links, role_of};
use super::membership::departures::Departures;
use super::membership::lifecycle::Signals;
use super::membership::previous_life::Lives;
use super::metrics::Metrics;
use super::offline::Offline;
use super::partition::{Partition, PartitionEvents};
use super::publication::Publication;
use super::registry::Registry;
use super::salvage::{self, Salvages};
use super::settings::live::SettingsFollower;
use super::streams::isr_log::log_isr_changes;
use super::streams::stream_follower::{FollowerStreams, Target};
use super::ticks::Ticks;
use super::tier::{self, Tiering};
use crate::metadata::config::{Durability, TopicConfig};
use crate::metadata::link::Mirrors;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::{
    BrokerDelta, BrokerImage, MetadataDelta, MetadataImage, PartitionDelta, PartitionImage,
};
use crate::net::Identity;
use crate::replication::{RoleChange, Timing};
use crate::storage::{AppendError, LogDirs, PartitionLog};
use crate::types::hashing::HashMap;
use crate::types::log::{debug, error, info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, TopicPartition, time};

pub(super) struct Reconciler {
    pub(super) identity: Arc<Identity>,
    pub(super) publication: Arc<Publication>,
    pub(super) registry: Arc<Registry>,
    pub(super) streams: Arc<FollowerStreams>,
    pub(super) signals: Arc<Signals>,
    pub(super) ticks: Arc<Ticks>,
    pub(super) events: Arc<dyn PartitionEvents>,
    pub(super) logs: LogDirs,
    pub(super) offline: Arc<Offline>,
    /// Found on disk at start, and not claimed by an image yet.
    pub(super) recovered: HashMap<TopicIdPartition, Arc<PartitionLog>>,
    /// See [`super::BrokerResources::metadata_at_start`]; until the first image of this life is followed.
    pub(super) metadata_at_start: Arc<MetadataImage>,
    /// Whether this node has set diverged metadata aside since its logs were last opened.
    pub(super) is_rewound: bool,
    pub(super) lives: Arc<Lives>,
    /// Of topics that do not say themselves.
    pub(super) durability: Durability,
    pub(super) timing: Timing,
    pub(super) metrics: Metrics,
    pub(super) departures: Arc<Departures>,
    pub(super) coordinators: Arc<Coordinators>,
    pub(super) links: Arc<Links>,
    pub(super) tiering: Arc<Tiering>,
    /// The link tables of the image that is being followed.
    pub(super) mirrors: Mirrors,
    /// What the partitions follow.
    pub(super) followed: Arc<MetadataImage>,
    /// The repair of some damaged replica found no room or no free descriptor.
    pub(super) puts_off_repair: bool,
    pub(super) salvages: Salvages,
    pub(super) renames: Renames,
    pub(super) deferred: Deferred,
    pub(super) deletions: Deletions,
    pub(super) settings: SettingsFollower,
}

/// Until the next attempt to repair it, or to write a record of [`Lives`].
const RETRY: Duration = Duration::from_secs(1);

/// A replica that this broker holds, and its next state.
type Held<'a> = (TopicIdPartition, &'a PartitionImage);

impl Reconciler {
    /// Follows images until there will be no more.
    pub(super) async fn run(&mut self, mut images: watch::Receiver<Arc<MetadataImage>>) {
        let mut troubles = self.offline.news.subscribe();
        loop {
            troubles.mark_unchanged();
            let image = images.borrow_and_update().clone();
            self.reconcile(image);
            let retries =
                self.lives.try_again() || self.puts_off_repair || self.salvages.needs_tick();
            tokio::select! {
                changed = images.changed() => if changed.is_err() { return },
                _ = troubles.changed() => {}
                () = tokio::time::sleep(RETRY), if retries => {}
                () = tokio::time::sleep(disk_watch::TICK), if !self.deferred.is_empty() || !self.renames.is_empty() => {}
            }
        }
    }

    fn me(&self) -> NodeId {
        self.identity.node_id
    }

    fn reconcile(&mut self, image: Arc<MetadataImage>) {
        self.departures.arrivals.follow(&self.publication.image(), &image);
        self.publication.publish(image.clone());
        if !self.is_own_life(&image) {
            return;
        }
        let started = time::now();
        let mut delta = MetadataDelta::between(&self.followed, &image);
        self.departures.evictions.follow(&delta, self.me(), started);
        self.departures.evictions.follow_demotions(&image);
        log_isr_changes(&delta, &image, self.me(), &self.metrics);
        self.deferred.exchange(&mut delta, &image, &self.registry);
        self.close_renamed(&delta.partitions, &image);
        self.settings.follow(&image);
        self.settings.report_overruled(&image, &self.publication.statics);
        self.follow_mirrors(&image);
        self.tiering.follow((&self.followed, &image), &delta, &self.registry);
        self.streams.set_count(self.settings.dynamic_replica_streams());
        self.follow_brokers(&delta.brokers);
        self.remove(&delta.partitions, &image);
        self.part_with_strays(&image);
        let mut blocked = self.deletions.unfinished();
        blocked.extend(self.follow_renames(&delta.partitions, &image));
        self.deferred.postpone(&mut delta, &image, &self.registry, &blocked);
        let held: Vec<Held<'_>> =
            delta.partitions.iter().filter_map(|change| self.held(change)).collect();
        self.create(&held, &image);
        self.follow_salvages(&delta.partitions, &image);
        self.offline.set_closed(self.salvages.overdue());
        let (led, following): (Vec<_>, Vec<_>) =
            held.iter().partition(|(_, partition)| partition.leader == self.me());
        self.apply(&led, &image);
        self.apply(&following, &image);
        self.coordinators.follow(&image, &delta);
        self.follow_offline(&image);
        self.follow_configs(&delta, &image);
        self.follow_sync_quorums(&image);
        self.reconsider_isr(&delta.brokers, &image);
        if !held.is_empty() {
            let took = time::now().duration_since(started);
            let (led, following) = (led.len(), following.len());
            debug!(
                index = image.index,
                led,
                following,
                ?took,
                "metadata applied to local replicas"
            );
        }
        self.links.publish(&image, &self.mirrors);
        if !self.renames.holds_back(&image) {
            self.publication.set_applied(image.index);
        }
        if !delta.brokers.is_empty() {
            // Registrations and controlled shutdowns wait until brokers say that they know.
            self.signals.heartbeat_soon();
        }
        self.followed = image;
    }

    /// Whether the image knows this incarnation, and so everything before its registration. It may tell of the
    /// registration before the controller's reply does.
    fn is_own_life(&self, image: &MetadataImage) -> bool {
        let own = image
            .broker(self.me())
            .filter(|broker| broker.registration.incarnation == self.identity.incarnation);
        let Some(own) = own else { return false };
        if own.broker_epoch > self.identity.broker_epoch() {
            // From here on streams may open, and say it in their hello.
            self.identity.set_broker_epoch(own.broker_epoch);
        }
        true
    }

    /// Before any replica takes a new role, so that no client writes to a topic that has become a mirror.
    fn follow_mirrors(&mut self, image: &MetadataImage) {
        for id in self.mirrors.follow(&self.followed, image) {
            // A deleted mirror stays read-only until it is closed.
            if let Some(partition) = self.registry.get(id).filter(|_| image.partition(id).is_some())
            {
                let before = partition.truncation();
                partition.set_mirror(role_of(&self.mirrors, id));
                if let Some(to) = partition.truncation().filter(|it| Some(it) != before.as_ref()) {
                    self.registry.update(|partitions| _ = partitions.remove(&id));
                    self.streams.unfollow(id);
                    self.salvages.begin_truncation(partition, to, self.offline.news.clone());
                }
            }
        }
    }

    fn follow_brokers(&self, changes: &[BrokerDelta]) {
        for BrokerDelta { node_id, old, new } in changes {
            if *node_id == self.me() {
                let epochs = (old, new);
                if let (Some(old), Some(new)) = epochs
                    && old.broker_epoch != new.broker_epoch
                {
                    self.streams.reconnect_all();
                }
                continue;
            }
            let is_fenced = |broker: &Arc<BrokerImage>| broker.fenced;
            if new.as_ref().is_some_and(is_fenced) && old.as_ref().is_some_and(|b| !b.fenced) {
                self.departures.on_fenced(*node_id);
            }
            let target = new.as_ref().map(|broker| Target {
                peer: broker.registration.endpoints.peer.clone(),
                incarnation: broker.registration.incarnation,
                is_unfenced: !broker.fenced,
            });
            self.streams.set_target(*node_id, target);
        }
    }

    fn held<'a>(&self, change: &'a PartitionDelta) -> Option<Held<'a>> {
        let image = change.new.as_deref()?;
        image.replicas.contains(&self.me()).then_some((change.partition, image))
    }

    /// Stops and deletes what this broker is not to hold any more.
    fn remove(&mut self, changes: &[PartitionDelta], image: &MetadataImage) {
        let removed: Vec<Arc<Partition>> = changes
            .iter()
            .filter(|change| change.old.is_some() && self.held(change).is_none())
            .filter_map(|change| self.registry.get(change.partition))
            .collect();
        if removed.is_empty() {
            return;
        }
        self.registry.update(|partitions| {
            for partition in &removed {
                partitions.remove(&partition.id());
            }
        });
        for partition in &removed {
            self.streams.unfollow(partition.id());
        }
        let replaced = self.mirrors.replaced();
        let removal = |it: &Arc<Partition>| match replaced.contains(&it.id().topic_id) {
            true => Removal::CloseAndSetAside(it.clone()),
            false if image.live_topic(it.id().topic_id).is_none() => Removal::Withdraw(it.clone()),
            false => Removal::Close(it.clone()),
        };
        self.deletions.run(removed.iter().map(removal).collect());
        info!(count = removed.len(), first = %removed[0].name(), "replicas deleted");
    }

    /// Takes the replicas of deleted and undeleted topics out of service, until their logs have the new names.
    fn close_renamed(&mut self, changes: &[PartitionDelta], image: &MetadataImage) {
        let held = changes.iter().filter_map(|change| self.registry.get(change.partition));
        let renamed = Vec::from_iter(held.filter(|it| Renames::is_needed(it.id(), it.name(), image, self.me())));
        if !renamed.is_empty() {
            self.registry.update(|partitions| renamed.iter().for_each(|it| _ = partitions.remove(&it.id())));
        }
        for partition in renamed {
            self.streams.unfollow(partition.id());
            partition.withdraw();
            self.renames.add(partition.log().clone());
        }
    }

    /// Hands over the logs that are not in service and have an old name, and takes back those that are done. Returns
    /// the names that cannot be used yet.
    fn follow_renames(&mut self, changes: &[PartitionDelta], image: &MetadataImage) -> Vec<TopicPartition> {
        let me = self.me();
        let is_renamed = |id: &TopicIdPartition, name: &TopicPartition| Renames::is_needed(*id, name, image, me);
        let mut renamed = Vec::from_iter(self.recovered.extract_if(|id, log| is_renamed(id, log.name())));
        renamed.sort_unstable_by_key(|(id, _)| *id);
        for (_, log) in renamed {
            self.renames.add(log);
        }
        let mut removals = Vec::new();
        for log in self.renames.advance(image, me) {
            if image.partition(log.id()).is_none_or(|state| !state.replicas.contains(&me)) {
                let is_kept = self.mirrors.replaced().contains(&log.topic_id());
                removals.push(if is_kept { Removal::SetAside(log) } else { Removal::Delete(log) });
            } else if is_renamed(&log.id(), log.name()) {
                // Its log directory is offline, and no empty log may take its place.
                self.offline.add_missing(log.id());
            } else {
                self.recovered.insert(log.id(), log);
            }
        }
        self.deletions.run(removals);
        self.offline.set_unrenamed(self.renames.overdue(image));
        let mut blocked = self.renames.blocked(image);
        if self.followed.brokers.is_empty() && !blocked.is_empty() {
            // Once postponed, a replica would pass for one that is new since the start.
            let assigned = changes.iter().filter_map(|change| self.held(change));
            for (id, _) in assigned.filter(|(id, _)| !self.recovered.contains_key(id) && !self.renames.has(*id)) {
                self.offline.is_missing(id, true);
            }
        }
        let salvaged = self.salvages.running().iter().filter(|(id, name)| is_renamed(id, name));
        blocked.extend(salvaged.map(|(_, name)| name.clone()));
        blocked
    }

    /// Makes what is not there yet, over recovered logs or new ones, and shows all of it at once.
    fn create(&mut self, held: &[Held<'_>], image: &MetadataImage) {
        let was_assigned = self.followed.brokers.is_empty();
        let (mut created, mut missing, mut deleted) = (Vec::new(), 0, Vec::new());
        let generation = self.logs.deleted().generation();
        // Partitions of a topic come one after the other, and share its config.
        let mut last = None;
        for (id, state) in held {
            if self.registry.get(*id).is_some() || self.salvages.is_running(*id) {
                continue;
            }
            let topic = image.topic_by_id(id.topic_id).expect("its partitions are in this image");
            let name = TopicPartition { topic: topic.name.clone(), partition: id.partition };
            let config = match &last {
                Some((topic_id, config)) if *topic_id == id.topic_id => Arc::clone(config),
                _ => self.config(image, &topic.name),
            };
            last = Some((id.topic_id, config.clone()));
            let tier = tier::state_of(image, *id);
            let log = match self.recovered.remove(id) {
                Some(log) => {
                    log.set_tier(tier);
                    log.update_config(bridge_8::on_open(config, &log, image));
                    Ok(log)
                }
                None if self.offline.is_missing(*id, was_assigned) => {
                    missing += 1;
                    continue;
                }
                None => self.logs.create(&name, id.topic_id, config).inspect(|log| {
                    // A new partition has had no other configs.
                    if state.partition_epoch.0 > 0 {
                        log.update_config(bridge_8::on_open(log.config(), log, image));
                    }
                }),
            };
            match log {
                Ok(log) => {
                    // Older metadata had forgotten this partition, and it has been added again.
                    if self.followed.topic_by_id(id.topic_id).is_some()
                        && self.followed.partition(*id).is_none()
                    {
                        self.logs.deleted().forget(*id);
                    }
                    if self.logs.deleted().check(&log, state, self.me()) {
                        deleted.push(name);
                    }
                    let (timing, events) = (self.timing, self.events.clone());
                    log.set_tier(tier);
                    let partition = Partition::new(self.me(), log, timing, events);
                    if tier.is_some() {
                        self.tiering.attach(&partition);
                    }
                    partition.set_mirror(role_of(&self.mirrors, *id));
                    match partition.truncation().filter(|_| partition.awaits_truncation()) {
                        Some(to) => {
                            self.salvages.begin_truncation(partition, to, self.offline.news.clone())
                        }
                        None => created.push((*id, partition)),
                    }
                }
                Err(error) => {
                    self.metrics.reconcile_failures.inc();
                    warn!(partition = %name, %error, "cannot create or update replica");
                    self.offline.add_missing(*id);
                    self.registry.not_created.lock().insert(*id, error.to_string());
                }
            }
        }
        self.registry.not_created.lock().retain(|id, _| {
            image.partition(*id).is_some_and(|it| it.replicas.contains(&self.me()))
        });
        if missing > 0 {
            warn!(missing, "replicas that may be in an offline log directory stay offline");
        }
        if let Some(first) = deleted.first() {
            warn!(
                count = deleted.len(), %first,
                "older metadata lists replicas that this broker has deleted; they stay offline until a leader \
                 repairs them, or until `kontiki partition recover`"
            );
        }
        if let Some((_, partition)) = created.last() {
            if self.logs.deleted().generation() != generation {
                // A replica that moves back may join the ISR at once. After a crash it must not count as deleted.
                self.logs.deleted().write_now(partition.log());
            }
            self.registry.update(|partitions| partitions.extend(created));
        }
    }

    /// Hands over damaged replicas that an operator has elected, and takes back those whose loss is accepted.
    fn follow_salvages(&mut self, changes: &[PartitionDelta], image: &MetadataImage) {
        let me = self.me();
        for change in changes.iter().filter(|change| salvage::is_ordered(change, image, me)) {
            let id = change.partition;
            let Some(partition) = self.registry.get(id).filter(|it| it.log().is_damaged()) else {
                continue;
            };
            self.registry.update(|partitions| {
                partitions.remove(&id);
            });
            self.streams.unfollow(id);
            partition.close();
            self.salvages.begin(partition.log().clone(), self.offline.news.clone());
        }
        for log in self.salvages.take_ended() {
            let Some(state) = image.partition(log.id()).filter(|it| it.replicas.contains(&me))
            else {
                let is_kept = self.mirrors.replaced().contains(&log.id().topic_id);
                let removal = if is_kept { Removal::SetAside(log) } else { Removal::Delete(log) };
                self.deletions.run(vec![removal]);
                continue;
            };
            if !log.is_damaged() {
                self.logs.deleted().forget(log.id());
                // What the bucket has is not lost, so it is read from there.
                let tiered_end = tier::state_of(image, log.id()).map(|it| it.row.end());
                if let Some(Err(error)) = tiered_end.map(|end| log.raise_start_offset(end)) {
                    warn!(partition = %log.name(), %error, "cannot evict salvaged records");
                }
            }
            let held: Held<'_> = (log.id(), state);
            if Renames::is_needed(log.id(), log.name(), image, me) {
                self.deferred.revisit(log.id(), image);
                self.renames.add(log);
                continue;
            }
            self.recovered.insert(log.id(), log);
            self.create(&[held], image);
            self.apply(&[&held], image);
            self.coordinators
                .follow(image, &MetadataDelta::between(&MetadataImage::default(), image));
        }
    }

    fn config(&self, image: &MetadataImage, topic: &str) -> Arc<TopicConfig> {
        let config = image.topic_config(topic, self.me());
        for config in &config.invalid {
            warn!(topic, config, "cannot parse a stored topic config; using the built-in default");
        }
        if config.durability.unwrap_or(self.durability) == Durability::PageCache {
            self.lives.uses_page_cache();
        }
        config
    }

    fn apply(&mut self, held: &[&Held<'_>], image: &MetadataImage) {
        for (id, state) in held {
            let Some(partition) = self.registry.get(*id) else { continue };
            // Without its entry, an empty replica would be judged by what is left of the deleted one.
            let log = partition.log();
            if state.isr.contains(&self.me()) && !log.is_damaged() && log.end_offset() > 0 {
                self.logs.deleted().forget(*id);
            }
            match partition.apply_image(state) {
                RoleChange::Leader { new_epoch: true, .. } | RoleChange::NoLeader => {
                    self.streams.unfollow(*id);
                }
                RoleChange::Follower { leader, new_epoch: true, .. }
                    if self.may_follow(*id, &partition, image) =>
                {
                    self.streams.follow(leader, &partition);
                }
                RoleChange::Leader { .. } | RoleChange::Follower { .. } | RoleChange::Ignored => {}
            }
        }
    }

    /// Whether the replica can take what a leader has. A damaged one is repaired by it, once the image knows that it
    /// is out of service, so that nobody elects it meanwhile.
    fn may_follow(
        &mut self,
        id: TopicIdPartition,
        partition: &Partition,
        image: &MetadataImage,
    ) -> bool {
        let (log, is_online) = (partition.log(), image.is_online(self.me(), id));
        if !log.is_damaged() {
            return is_online;
        }
        let begun = if is_online { Ok(()) } else { log.begin_repair() };
        match &begun {
            Err(AppendError::Storage(error)) if error.passes() => {
                warn!(partition = %partition.name(), %error, "replica repair postponed");
                self.puts_off_repair = true;
            }
            Err(error) => {
                error!(partition = %partition.name(), %error, "cannot repair damaged replica");
            }
            Ok(()) => {}
        }
        !is_online && begun.is_ok()
    }

    /// Replicas that cannot serve do not look as if they could; those that can again, or can be repaired now, catch up.
    fn follow_offline(&mut self, image: &MetadataImage) {
        let replicas = |image: &MetadataImage| {
            image
                .offline
                .get(&self.me())
                .map(|offline| offline.replicas.clone())
                .unwrap_or_default()
        };
        let (before, now) = (replicas(&self.followed), replicas(image));
        // A repair may have been put off, or have ended half way, which changes nothing in the image.
        let waits = |id: TopicIdPartition| {
            self.registry.get(id).is_some_and(|partition| partition.log().waits_for_repair())
        };
        let unrepaired: Vec<_> = now.intersection(&before).filter(|id| waits(**id)).collect();
        self.puts_off_repair = false;
        for id in now.symmetric_difference(&before).chain(unrepaired) {
            let leader = image.partition(*id).and_then(|state| state.leader.known());
            match (leader, self.registry.get(*id)) {
                (Some(leader), Some(partition))
                    if leader != self.me() && self.may_follow(*id, &partition, image) =>
                {
                    self.streams.follow(leader, &partition);
                }
                _ => self.streams.unfollow(*id),
            }
        }
    }

    /// What was found at start and the first image of this life does not claim. Replicas that this node knew to be its
    /// own were deleted or moved away meanwhile. Of others the metadata may be lost, here and in the cluster, and their
    /// logs all that is left. Before anything is made: there may be new topics of the same names.
    fn part_with_strays(&mut self, image: &MetadataImage) {
        if self.recovered.is_empty() {
            return;
        }
        let (me, before) = (self.me(), std::mem::take(&mut self.metadata_at_start));
        let is_held = |image: &MetadataImage, id: &TopicIdPartition| {
            image.partition(*id).is_some_and(|partition| partition.replicas.contains(&me))
        };
        let (mut removals, mut losses, replaced) = (Vec::new(), Vec::new(), self.mirrors.replaced());
        for (id, log) in self.recovered.extract_if(|id, _| !is_held(image, id)) {
            let is_deleted = is_held(&before, &id) && !replaced.contains(&id.topic_id);
            if is_deleted && self.identity.trusts_stored_metadata() {
                info!(partition = %log.name(), "deleted a replica that is no longer assigned to this broker");
                removals.push(Removal::Delete(log));
            } else {
                let (from, to, name) = (log.start_offset(), log.end_offset(), log.name());
                // Without its history, a topic that was purged cannot be told from one that the quorum has lost.
                let is_forgotten = self.is_rewound || image.topic_by_id(id.topic_id).is_none();
                if from < to && is_forgotten && !replaced.contains(&id.topic_id) && crate::metadata::deleted::hidden_id(&name.topic).is_none() {
                    let (topic, partition) = (name.topic.to_string(), name.partition);
                    losses.push(crate::metadata::losses::Loss::Records { topic, partition, node: me, from, to, is_saved: true });
                }
                removals.push(Removal::SetAside(log));
            }
        }
        self.events.lost(&losses);
        self.deletions.run(removals);
    }

    fn follow_configs(&mut self, delta: &MetadataDelta, image: &MetadataImage) {
        self.logs.set_move_rate(self.publication.rates(self.me()).moves.unwrap_or(u64::MAX));
        for topic_id in &delta.topics_reconfigured {
            let Some(topic) = image.topic_by_id(*topic_id) else { continue };
            let config = self.config(image, &topic.name);
            for (partition, _) in (0..).zip(&topic.partitions) {
                let id = TopicIdPartition { topic_id: *topic_id, partition };
                if let Some(partition) = self.registry.get(id) {
                    let config = bridge_8::on_change(config.clone(), partition.log(), image);
                    if partition.is_responsive() {
                        partition.update_config(config);
                    } else {
                        // Retention must not go by the old configs when the disk responds again.
                        partition.log().update_config(config);
                        self.deferred.configs.insert(*topic_id);
                    }
                }
            }
        }
    }

    fn follow_sync_quorums(&mut self, image: &MetadataImage) {
        let changes = image.rows::<SyncQuorum>().changes_since(&self.followed.rows());
        let changed = Vec::from_iter(changes.filter_map(|(id, _)| self.registry.get(id)));
        for partition in changed {
            if partition.is_responsive() {
                partition.on_sync_quorum();
            } else {
                self.deferred.configs.insert(partition.id().topic_id);
            }
        }
    }

    /// A broker that is fit for the ISR again, or is not any more, is noticed at once.
    fn reconsider_isr(&self, changes: &[BrokerDelta], image: &MetadataImage) {
        let changed = |node: &NodeId| changes.iter().any(|change| change.node_id == *node);
        if changes.is_empty() {
            return;
        }
        let (now, partitions) = (time::now(), self.registry.all());
        for topic in image.topics.values() {
            for (partition, state) in (0..).zip(&topic.partitions) {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                if state.leader == self.me()
                    && state.isr.len() < state.replicas.len()
                    && state.replicas.iter().any(changed)
                    && let Some(partition) = partitions.get(id)
                    && (!partition.is_responsive() || partition.on_tick(now))
                {
                    self.ticks.want(id);
                }
            }
        }
    }
}
