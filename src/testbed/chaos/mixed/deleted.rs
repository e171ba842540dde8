//! Deletes, undeletes and purges topics, and checks that no files remain of a purged one.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::admin::items;
use super::trial::{Done, Miss, RETRY, Trial};
use super::wire::{BROKER_WAIT_MS, Whom};
use crate::model::{Anomaly, Finding, Op, Step, Undelete};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{DeleteTopicState, DeleteTopicsRequest};
use crate::types::{TopicId, time};

const PATH: &str = "/v1/deleted-topics";
/// The default of `file.delete.delay.ms`, which applies to a replica whose topic is gone when its broker starts.
const DEFAULT_DELETE_DELAY: Duration = Duration::from_mins(1);

/// Treats a 404 as success: an earlier attempt or a purge came first.
fn or_gone(done: Done<Value>) -> Done {
    done.map(drop).or_else(|miss| if miss.text.starts_with("404 ") { Ok(()) } else { Err(miss) })
}

fn find(list: &Value, id: TopicId) -> Option<&Value> {
    items(&list["topics"]).find(|it| it["topic_id"] == id.to_string())
}

/// The state of a topic that was deleted at some time.
#[derive(Debug, PartialEq, Eq)]
enum State {
    Live(String),
    Deleted,
    Purged,
}

impl Trial {
    /// Makes one attempt only, so that the model learns of each request that may arrive late.
    pub(super) async fn delete_topic(&mut self, topic: &str) -> Done {
        let topic_id =
            self.model.topic_id(topic).ok_or_else(|| Miss::refused("its id is unknown"))?;
        let topics = vec![DeleteTopicState { name: None, topic_id }];
        let request =
            DeleteTopicsRequest { topics, timeout_ms: BROKER_WAIT_MS, ..Default::default() };
        self.ask_once(Whom::Any, &request, |it| {
            match it.responses.first().map_or(-1, |it| it.error_code) {
                code if code == ErrorCode::UnknownTopicId.code() => 0,
                code => code,
            }
        })
        .await?;
        self.metadata.forget(topic, topic_id);
        Ok(())
    }

    pub(super) async fn undelete_topic(&mut self, undelete: &Undelete) -> Done {
        let Undelete { id, name, replaces, .. } = undelete;
        let body = json!({ "name": name, "replace": replaces.is_some() });
        or_gone(self.change("POST", &format!("{PATH}/{id}/undelete?force=true"), body).await)?;
        match self.state_of(*id).await? {
            State::Purged => self.on_purged(*id),
            State::Live(found) if found == *name => {
                replaces.iter().for_each(|it| self.metadata.forget(name, *it));
                self.metadata.deleted.remove(&(name.clone(), *id));
                self.metadata.topic_ids.insert(name.clone(), *id);
            }
            state => return Err(Miss::unknown(format!("it is {state:?}"))),
        }
        Ok(())
    }

    pub(super) async fn purge_topic(&mut self, id: TopicId) -> Done {
        or_gone(self.change("DELETE", &format!("{PATH}/{id}?force=true"), Value::Null).await)?;
        match self.state_of(id).await? {
            State::Purged => Ok(()),
            state => Err(Miss::unknown(format!("it is {state:?}"))),
        }
    }

    fn on_purged(&mut self, id: TopicId) {
        self.tell_time();
        self.model.on_purged(id);
        self.findings.extend(self.model.take_findings());
    }

    /// Asks one node. The topic can be deleted or undeleted between two requests, so the first is repeated.
    async fn state_of(&mut self, id: TopicId) -> Done<State> {
        let node = self.metadata_node().ok_or_else(|| Miss::unknown("no node runs"))?;
        for path in [PATH, "/v1/metadata", PATH] {
            let list = self.look(node, path).await.map_err(|miss| Miss::unknown(miss.text))?;
            match find(&list, id).map(|it| it["name"].as_str().unwrap_or_default()) {
                Some(_) if path == PATH => return Ok(State::Deleted),
                Some(name) => return Ok(State::Live(name.to_owned())),
                None => {}
            }
        }
        Ok(State::Purged)
    }

    /// Checks that topics are purged when their window ends and not before, and that their files go with them.
    pub(super) async fn judge_purges(&mut self) {
        for (id, former_name) in self.model.restorable() {
            if matches!(self.state_of(id).await, Ok(State::Purged)) {
                self.on_purged(id);
            } else if self.tiering.is_some() {
                // `tier check` leaves out deleted topics, so their objects would count as orphans.
                self.insist(&Step::Do(Op::PurgeTopic { id, former_name }), None).await;
            }
        }
        let deadline = time::now() + self.options.heal_timeout + DEFAULT_DELETE_DELAY;
        for id in self.model.doomed_ids() {
            while self.findings.is_empty()
                && let Some(remnant) = self.find_remnant(id).await
            {
                if time::now() > deadline {
                    let text = format!("topic {id} should be purged, but {remnant} remains");
                    self.findings.push(Finding::new(Anomaly::Revived, None, text));
                }
                sleep(5 * RETRY).await;
            }
        }
    }

    async fn find_remnant(&mut self, id: TopicId) -> Option<String> {
        if !matches!(self.state_of(id).await, Ok(State::Purged)) {
            return Some("its metadata".to_owned());
        }
        self.site.sound_brokers().into_iter().find_map(|node| {
            let entries = self.site.log_dirs(node).into_iter().flat_map(fs::read_dir).flatten();
            entries.flatten().find_map(|entry| {
                let path = entry.path().display().to_string();
                let owner = fs::read_to_string(entry.path().join("partition.metadata")).ok()?;
                (owner.contains(&id.to_string()) && !self.model.may_keep(node, &path))
                    .then_some(path)
            })
        })
    }
}
