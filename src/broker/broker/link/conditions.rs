//! Health conditions of cluster links. Partition leaders report their stalled mirrors; the link coordinator
//! reports the other problems.

use std::sync::Weak;

use super::View;
use super::sync::{Subject, SyncStatus};
use crate::broker::Broker;
use crate::broker::conditions::{Observation, Observations, Scope, kinds};
use crate::metadata::link::MirrorState;

/// The most sync problems reported as conditions per link. `kontiki link describe` shows the rest.
const NOTES_MAX: usize = 5;

impl Broker {
    pub(in crate::broker) fn observe_links(&self, found: &mut Observations) {
        let view = self.links.view();
        let is_coordinator = view.image.link_coordinator() == Some(self.node_id());
        for (link, settings) in &view.mirrors.links {
            let Ok(running) = self.links.running(&view, link) else { continue };
            for (id, row) in view.partitions_of(link) {
                let (kind, cause) = match view.mirrors.state(id) {
                    Some(MirrorState::Failed) if is_coordinator => {
                        (&kinds::MIRROR_FAILED, row.failure.clone())
                    }
                    _ if view.mirrors.truncations.contains_key(&id)
                        && self.partition(id).is_none()
                        && view
                            .image
                            .partition(id)
                            .is_some_and(|it| it.replicas.contains(&self.node_id())) =>
                    {
                        (
                            &kinds::MIRROR_STALLED,
                            Some(format!(
                                "broker {} has not saved and truncated the end of its replica yet; see its log",
                                self.node_id()
                            )),
                        )
                    }
                    Some(MirrorState::Active) => {
                        let progress = running.progress.lock().get(&id).and_then(Weak::upgrade);
                        (&kinds::MIRROR_STALLED, progress.and_then(|it| it.lock().problem.clone()))
                    }
                    Some(MirrorState::Paused) if is_coordinator => {
                        (&kinds::MIRROR_PAUSED, Some("it copies nothing".to_owned()))
                    }
                    _ => continue,
                };
                if let Some((cause, name)) = cause.zip(view.name(id)) {
                    found.add_partition(
                        kind,
                        &name.topic,
                        name.partition,
                        &format!("link {link}: {cause}"),
                    );
                }
            }
            let Some(sync) = is_coordinator.then(|| running.sync.status()).flatten() else {
                continue;
            };
            // After the cut-over, the source may well be gone.
            if let Some(cause) = sync.source_problem.as_ref().filter(|_| !settings.is_cut_over) {
                let cause = format!("link {link} cannot read its source: {cause}");
                found.add(Observation::new(&kinds::LINK_SOURCE_DOWN, cause));
            }
            observe_omissions(&view, link, &sync, found);
        }
    }
}

fn observe_omissions(view: &View, link: &str, sync: &SyncStatus, found: &mut Observations) {
    // The notes are from the last pass that reached the source, and may only tell how it went away.
    let is_current = sync.source_problem.is_none();
    for note in sync.notes.iter().filter(|it| it.is_problem && is_current).take(NOTES_MAX) {
        let scope = match note.subject.clone() {
            Subject::Link => Scope::Cluster,
            Subject::Topic(name) => Scope::Topic(name),
            Subject::Group(name) => Scope::Group(name),
        };
        found.add(
            Observation::new(&kinds::LINK_INCOMPLETE, format!("link {link}: {note}")).about(scope),
        );
    }
    for (id, row) in view.partitions_of(link) {
        if let Some(cut_over) = &row.cut_over
            && view.mirrors.state(id) == Some(MirrorState::Stopped)
            && sync.source_ends.get(&id).is_some_and(|end| *end > cut_over.offset)
            && let Some(name) = view.name(id)
        {
            let cause = format!("link {link}: the source has records beyond the cut-over");
            found.add_partition(&kinds::LINK_INCOMPLETE, &name.topic, name.partition, &cause);
        }
    }
}
