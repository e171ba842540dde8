//! Deletes, undeletes and purges topics, and checks that nothing remains of a purged one.

use std::fs;
use std::time::Duration;

use kontiki_control::controller::deleted::{PurgeTopic, UndeleteTopic};
use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::{ControllerRequest, TopicSelector};
use kontiki_control::metadata::InternalTopic;
use kontiki_control::metadata::deleted::hidden_name;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::types::TopicId;
use kontiki_protocol::types::tasks::sleep;
use kontiki_verify::model::{Anomaly, Finding, Limiter, Outcome, Undelete};

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::elapsed;
use super::operator::accept;
use super::protection::find_breach;
use super::reads::read_table;
use super::requests::{Failed, NO_ANSWER};

/// The failure of a step whose effect the metadata does not show yet.
pub(super) const UNSEEN: Failed = Failed { code: NO_ANSWER, outcome: Outcome::Unknown };

/// The default of `file.delete.delay.ms`, which applies to a replica whose topic is gone when its broker starts.
const DEFAULT_DELETE_DELAY: Duration = Duration::from_mins(1);
/// The first bytes of the key of a committed offset.
const OFFSET_KEY_VERSION: [u8; 2] = [0, 1];

impl Driver<'_> {
    /// Updates `newest`, and tells the model of the deleted topics that are gone.
    pub(super) fn follow_metadata(&mut self) {
        let is_newer = |index| index > self.newest.index || self.model.is_rolled_back();
        if let Some(image) = self.cluster.image().filter(|it| is_newer(it.index)) {
            let breach = find_breach(&self.newest, &image, &self.late_unprotects)
                .filter(|_| !self.model.is_rolled_back());
            self.findings.extend(breach.map(|text| Finding::new(Anomaly::Lost, None, text)));
            let breach =
                Limiter::find_breach(&self.newest, &image).filter(|_| !self.model.is_rolled_back());
            self.findings.extend(breach.map(|text| Finding::new(Anomaly::Phantom, None, text)));
            self.newest = image;
        }
        self.tell_time();
        for id in self.model.deleted_ids() {
            if self.newest.topic_by_id(id).is_none() {
                self.model.on_purged(id);
            }
        }
    }

    /// Sends a request for one topic id. If an earlier attempt or a purge came first, the controller refuses the id.
    async fn change_topic(&mut self, request: ControllerRequest) -> Result<(), Failed> {
        let result = accept(self.cluster.administer(request).await, ErrorCode::UnknownTopicId);
        self.follow_metadata();
        result
    }

    pub(super) async fn delete_topic(&mut self, topic: &str) -> Result<(), Failed> {
        let id = self.topic_id(topic)?;
        let topics = vec![TopicSelector::Id(id)];
        self.change_topic(ControllerRequest::DeleteTopics { topics }).await?;
        self.newest.live_topic(id).is_none().then_some(()).ok_or(UNSEEN)
    }

    pub(super) async fn undelete_topic(&mut self, undelete: Undelete) -> Result<(), Failed> {
        let Undelete { id, former_name, name, replaces } = undelete;
        let request = UndeleteTopic {
            topic_id: id,
            former_name,
            name: name.clone(),
            replaces,
            as_deleter: false,
            is_dry_run: false,
        };
        self.change_topic(request.to_request()).await?;
        self.newest.topic_by_id(id).is_none_or(|it| *it.name == name).then_some(()).ok_or(UNSEEN)
    }

    pub(super) async fn purge_topic(
        &mut self,
        id: TopicId,
        former_name: String,
    ) -> Result<(), Failed> {
        let request = PurgeTopic { topic_id: id, former_name, is_dry_run: false };
        self.change_topic(request.to_request()).await?;
        self.newest.topic_by_id(id).is_none().then_some(()).ok_or(UNSEEN)
    }

    /// Checks that topics are purged when their window ends, and that their files and offsets go with them.
    /// [`Driver::judge_bucket`] does the same for their objects.
    pub(super) async fn judge_purges(&mut self) {
        let deadline = elapsed() + HEALED_WITHIN + DEFAULT_DELETE_DELAY;
        self.follow_metadata();
        for id in self.model.doomed_ids() {
            while !self.has_failed()
                && let Some(remnant) = self.find_remnant(id)
            {
                if elapsed() > deadline {
                    let text = format!("topic {id} should be purged, but {remnant} remains");
                    self.report(Anomaly::Revived, None, text);
                }
                sleep(LOOK_EVERY).await;
                self.follow_metadata();
            }
        }
    }

    fn find_remnant(&self, id: TopicId) -> Option<String> {
        if self.newest.topic_by_id(id).is_some() {
            return Some("its metadata".to_owned());
        }
        let (cluster, hidden) = (self.cluster, hidden_name(id));
        for node in cluster.running_brokers() {
            let disk = cluster.host(node, |host| host.logs.clone());
            let entries = cluster.dirs_in(&disk).into_iter().flat_map(fs::read_dir).flatten();
            for entry in entries.flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                let owner = fs::read_to_string(entry.path().join("partition.metadata"));
                let is_its =
                    name.starts_with(&*hidden) || owner.is_ok_and(|it| it.contains(&hidden[1..]));
                if is_its && !self.model.may_keep(node, &name) {
                    return Some(format!("the directory {name} of broker {node}"));
                }
            }
        }
        let offsets = self.newest.topic(InternalTopic::ConsumerOffsets.name())?;
        offsets.partition_ids().find_map(|shard| {
            let leader = self.newest.partition(shard)?.leader.known();
            let Some(Ok(table)) =
                leader.and_then(|it| cluster.broker(it)).map(|it| read_table(&it, shard))
            else {
                return Some(format!("the unreadable {shard:?}"));
            };
            let has_id = |value: &Vec<u8>| value.windows(16).any(|it| it == id.0);
            let is_offset = |key: &[u8]| key.starts_with(&OFFSET_KEY_VERSION);
            let mut records = table.iter();
            let (key, _) = records
                .find(|(key, value)| is_offset(key) && value.as_ref().is_some_and(has_id))?;
            Some(format!("the offset {}", key.escape_ascii()))
        })
    }
}
