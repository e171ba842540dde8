//! Creates, changes and deletes topics with `kontiki apply --prune`, from an edited export.

use std::{fs, io};

use serde_json::{Value, json};

use super::admin::items;
use super::trial::{Done, Miss, Trial};
use crate::model::Op;

impl Trial {
    /// Returns true if `op` is carried out by `apply`. During a fault, an outdated export would undo earlier steps.
    pub(super) fn applies(&self, op: &Op) -> bool {
        let is_suited = match op {
            Op::CreateTopic(spec) => self.model.topic_id(&spec.name).is_none(),
            Op::AlterTopic { .. } | Op::GrowTopic { .. } => true,
            Op::DeleteTopic { topic } => self.topic_id(topic).ok() == self.model.topic_id(topic),
            _ => false,
        };
        let facts = &self.metadata.facts;
        is_suited && self.setup.applies && self.faults.is_empty() && facts.is_settled()
    }

    pub(super) async fn apply(&mut self, op: &Op) -> Done {
        self.model.note(None, "by apply");
        let export = self.output_of(&["export", "--output", "json"]).await;
        let export = export.map_err(|miss| Miss::refused(miss.text))?;
        let export: Value = serde_json::from_slice(&export).map_err(io::Error::from)?;
        let mut topics = Vec::from_iter(items(&export["topics"]).cloned());
        self.edit(&mut topics, op)?;
        let file = self.site.directory.join("apply.json").display().to_string();
        fs::write(&file, json!({ "topics": topics }).to_string())?;
        self.command(&["apply", &file, "--prune", "--accept-loss"]).await?;
        match op {
            Op::CreateTopic(spec) => return self.identify(&spec.name).await,
            Op::DeleteTopic { topic } => {
                self.model
                    .topic_id(topic)
                    .into_iter()
                    .for_each(|id| self.metadata.forget(topic, id));
            }
            _ => {}
        }
        Ok(())
    }

    fn edit(&mut self, topics: &mut Vec<Value>, op: &Op) -> Done {
        match op {
            Op::CreateTopic(spec) if topics.iter().all(|it| it["name"] != spec.name) => {
                let (name, configs) = (&spec.name, self.creation_configs(spec));
                let mut topic =
                    json!({ "name": name, "partitions": spec.partitions, "configs": configs });
                spec.factor.into_iter().for_each(|it| topic["replication_factor"] = it.into());
                topics.push(topic);
            }
            Op::AlterTopic { topic, policy, retention } => {
                let (key, value) = policy.config();
                let configs = &mut entry(topics, topic)?["configs"];
                configs[key] = value.into();
                for (key, value) in retention.configs() {
                    configs[key] = value.into();
                }
                configs.as_object_mut().into_iter().for_each(|it| it.retain(|_, it| !it.is_null()));
            }
            Op::GrowTopic { topic, partitions } => {
                let count = &mut entry(topics, topic)?["partitions"];
                *count = count.as_i64().unwrap_or(0).max((*partitions).into()).into();
            }
            Op::DeleteTopic { topic } => topics.retain(|it| it["name"] != *topic),
            _ => {}
        }
        Ok(())
    }
}

fn entry<'a>(topics: &'a mut [Value], name: &str) -> Done<&'a mut Value> {
    let found = topics.iter_mut().find(|it| it["name"] == name);
    found.ok_or_else(|| Miss::refused("the export lacks the topic"))
}
