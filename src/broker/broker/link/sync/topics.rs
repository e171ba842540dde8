//! Creates mirror topics, adds their partitions and sets their configs, through the controller.

use std::collections::BTreeMap;

use super::{Note, Pass, Subject};
use crate::broker::link::View;
use crate::controller::link::{KeepLink, SyncTopics, Upkeep, WantedTopic};
use crate::link::plan::Selected;
use crate::link::source::needing;
use crate::link::verdict::Failure;
use crate::metadata::link::Intent;
use crate::types::random;

/// The most topics in one `SyncTopics` request, which must stay short and within the controller's limit on records.
const TOPICS_MAX: usize = 50;
const NEW_PARTITIONS_MAX: usize = 2000;

pub(super) async fn sync(
    pass: &Pass<'_>,
    with_configs: bool,
    config_notes: &mut BTreeMap<String, Vec<Note>>,
) -> Vec<Note> {
    let (view, mut notes) = (pass.broker.links.view(), Vec::new());
    if pass.link.options.added.follows_deletions {
        follow_deletions(pass, &view, &mut notes).await;
    }
    let plan = pass.plan(&view.image);
    let mut candidates = plan.topics(&mut notes);
    config_notes
        .retain(|name, _| candidates.binary_search_by_key(&name.as_str(), |it| it.name).is_ok());
    candidates.retain(|it| with_configs || it.present < Some(it.topic.leaders.len()));
    let names: Vec<_> = candidates.iter().map(|it| it.name).collect();
    let mut configs = match pass.source.configs(pass.layout, &names).await {
        Ok(configs) => configs,
        Err(refusal) => return [notes, vec![Subject::Link.problem(refusal.message)]].concat(),
    };
    let (mut request, mut added) = (Vec::new(), 0);
    for selected in candidates {
        let (Selected { name, topic, present }, mut of_configs) = (selected, Vec::new());
        let subject = Subject::Topic(name.to_owned());
        let configs = match configs.remove(name) {
            Some(Ok(configs)) => plan.configs(&selected, &configs, &mut of_configs),
            other => {
                let cause = other.and_then(Result::err).map_or_else(
                    || "the source does not list its configs".to_owned(),
                    |it| needing("DescribeConfigs on the topic", it).message,
                );
                config_notes.insert(name.to_owned(), vec![subject.problem(cause)]);
                continue;
            }
        };
        config_notes.insert(name.to_owned(), of_configs);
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

/// Tells the controller which mirrored topics were deleted or re-created in the source cluster. A topic is reported
/// once a mirror partition's leader has seen the deletion, and the source metadata in `pass` confirms it.
async fn follow_deletions(pass: &Pass<'_>, view: &View, notes: &mut Vec<Note>) {
    let causes = [Failure::Deleted, Failure::Recreated].map(|it| it.to_string());
    for (topic_id, row) in Vec::from_iter(view.mirrors.topics_of(pass.name)) {
        let Some(name) = view.image.topic_by_id(topic_id).map(|it| &*it.name) else { continue };
        let has_failed = view
            .mirrors
            .partitions_of(topic_id)
            .filter_map(|(_, it)| it.failure.as_ref())
            .any(|it| causes.iter().any(|cause| it.starts_with(cause)));
        let is_recreated = match pass.layout.topics.get(name) {
            _ if !has_failed
                || row.intent != Intent::Follow
                || pass.link.pending.contains_key(name) =>
            {
                continue;
            }
            None => false,
            Some(Ok(it)) if it.topic_id.is_zero() || !row.has_source(it.topic_id) => true,
            Some(_) => continue,
        };
        let request = KeepLink {
            link: pass.name.to_owned(),
            upkeep: Upkeep::Deleted { topic_id, is_recreated },
        };
        notes.extend(
            pass.submit(request)
                .await
                .err()
                .map(|it| Subject::Topic(name.to_owned()).problem(it.message)),
        );
    }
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
