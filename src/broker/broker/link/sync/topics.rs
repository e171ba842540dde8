//! Has the controller create mirror topics, add their partitions and set their configs.

use std::collections::BTreeMap;

use super::{Note, Pass, Subject};
use crate::broker::link::View;
use crate::controller::link::{SyncTopics, WantedTopic};
use crate::link::copied_settings::{self, CopiedConfigs};
use crate::link::source::{SourceTopic, needing};
use crate::types::random;

/// One request must stay within the controller's limit on records, and short.
const TOPICS_MAX: usize = 50;
const NEW_PARTITIONS_MAX: usize = 2000;

/// A source topic that may need a change here.
struct Candidate<'a> {
    name: &'a str,
    topic: &'a SourceTopic,
    /// The partitions of its mirror. `None` if there is none yet.
    present: Option<usize>,
}

pub(super) async fn sync(
    pass: &Pass<'_>,
    with_configs: bool,
    config_notes: &mut BTreeMap<String, Note>,
) -> Vec<Note> {
    let (view, mut notes) = (pass.broker.links.view(), Vec::new());
    let mut candidates = candidates(pass, &view, &mut notes);
    config_notes
        .retain(|name, _| candidates.binary_search_by_key(&name.as_str(), |it| it.name).is_ok());
    candidates.retain(|it| with_configs || it.present < Some(it.topic.leaders.len()));
    let names: Vec<_> = candidates.iter().map(|it| it.name).collect();
    let mut configs = match pass.source.configs(pass.layout, &names).await {
        Ok(configs) => configs,
        Err(refusal) => return [notes, vec![Subject::Link.problem(refusal.message)]].concat(),
    };
    let (mut request, mut added) = (Vec::new(), 0);
    for Candidate { name, topic, present } in candidates {
        let subject = Subject::Topic(name.to_owned());
        let CopiedConfigs { configs, left_out } = match configs.remove(name) {
            Some(Ok(configs)) => copied_settings::configs(&configs, &pass.link.options),
            other => {
                let cause = other.and_then(Result::err).map_or_else(
                    || "the source does not list its configs".to_owned(),
                    |it| needing("DescribeConfigs on the topic", it).message,
                );
                config_notes.insert(name.to_owned(), subject.problem(cause));
                continue;
            }
        };
        config_notes.remove(name);
        if !left_out.is_empty() {
            let text = format!("configs not copied: {}", left_out.join(", "));
            config_notes.insert(name.to_owned(), subject.clone().remark(text));
        }
        // An adopted topic keeps its partitions.
        let kept = present.or_else(|| Some(view.image.topic(name)?.partitions.len())).unwrap_or(0);
        let count = topic.leaders.len().min(kept + NEW_PARTITIONS_MAX);
        if count < topic.leaders.len() {
            notes.push(subject.problem("its partitions are still being created"));
        }
        if present >= Some(count) && pass.link.has_configs(&view.image, name, &configs) {
            continue;
        }
        let new = count - present.unwrap_or(0).min(count);
        if request.len() == TOPICS_MAX || added + new > NEW_PARTITIONS_MAX {
            send(pass, std::mem::take(&mut request), &mut notes).await;
            added = 0;
        }
        added += new;
        request.push(WantedTopic {
            name: name.to_owned(),
            source_topic_id: topic.topic_id,
            new_topic_id: random::uuid(),
            leader_epochs: topic.leaders[..count].iter().map(|it| it.epoch).collect(),
            configs,
        });
    }
    send(pass, request, &mut notes).await;
    notes
}

/// In the order of their names.
fn candidates<'a>(pass: &Pass<'a>, view: &View, notes: &mut Vec<Note>) -> Vec<Candidate<'a>> {
    let (link, mut found) = (pass.link, Vec::new());
    for name in link.pending.keys().filter(|it| !pass.layout.topics.contains_key(*it)) {
        let text = "the source does not have it, or the link's user may not describe it";
        notes.push(Subject::Topic(name.clone()).problem(text));
    }
    for (name, topic) in &pass.layout.topics {
        let local = view.image.topic(name);
        let row = local.and_then(|it| view.mirrors.topics.get(&it.topic_id));
        let row = row
            .filter(|it| it.link.as_deref() == Some(pass.name) && !link.pending.contains_key(name));
        if !row.map_or_else(|| link.wants(name), |it| it.intent.follows()) {
            continue;
        }
        let topic = match topic {
            Ok(topic) => topic,
            Err(refusal) => {
                notes.push(Subject::Topic(name.clone()).problem(refusal.message.clone()));
                continue;
            }
        };
        // The leaders of a re-created topic's mirror report that.
        if row.is_none_or(|it| it.has_source(topic.topic_id)) {
            found.push(Candidate {
                name,
                topic,
                present: row.and(local).map(|it| it.partitions.len()),
            });
        }
    }
    found
}

async fn send(pass: &Pass<'_>, topics: Vec<WantedTopic>, notes: &mut Vec<Note>) {
    if topics.is_empty() {
        return;
    }
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    let (link, source_cluster_id) = (pass.name.to_owned(), pass.link.source_cluster_id.clone());
    let results = pass.submit(SyncTopics { link, source_cluster_id, topics }).await;
    let results = results.unwrap_or_else(|refusal| vec![Err(refusal); names.len()]);
    for (name, result) in names.into_iter().zip(results) {
        notes.extend(result.err().map(|refusal| Subject::Topic(name).problem(refusal.message)));
    }
}
