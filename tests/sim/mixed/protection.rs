//! Protects topics and lifts the protections, and checks that no step deletes a protected topic or lowers its retention.

use std::collections::BTreeSet;

use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::protection::ChangeProtection;
use kontiki_control::metadata::MetadataImage;
use kontiki_control::metadata::config::retention::RetentionRules;
use kontiki_control::metadata::protection::{Protection, Scope};
use kontiki_protocol::types::NodeId;
use kontiki_verify::model::Outcome;

use super::driver::Driver;
use super::note;
use crate::nemesis::pick;

impl Driver<'_> {
    /// In a fifth of the seeds, sometimes protects one of the model's topics, or all of them by their prefix.
    pub(super) async fn change_protections(&mut self) {
        if self.setup.seed % 5 != 3 {
            return;
        }
        let partitions = self.model.partitions();
        match pick(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 2, 3, 3]) {
            1 if !partitions.is_empty() => {
                let names = Vec::from_iter(partitions.iter().map(|it| it.topic.as_str()));
                self.set_protection(Scope::Topic(pick(&names).to_owned()), true).await;
            }
            2 => self.set_protection(Scope::Prefix("t".to_owned()), true).await,
            3 => self.lift_protections().await,
            _ => {}
        }
    }

    /// Tries to remove every protection that the metadata shows. A request that timed out can add one later.
    pub(super) async fn lift_protections(&mut self) {
        self.follow_metadata();
        for scope in Vec::from_iter(self.newest.rows::<Protection>().keys()) {
            self.set_protection(scope, false).await;
        }
    }

    async fn set_protection(&mut self, scope: Scope, is_protected: bool) {
        let request = ChangeProtection { scope, is_protected, dry_run: false };
        note(format!("> {}", request.summary()));
        let attempts = self.cluster.administer_counting(request.to_request()).await;
        let is_settled = attempts.map_or_else(|it| it.outcome == Outcome::Refused, |it| it == 1);
        if !is_protected && !is_settled {
            self.late_unprotects.insert(request.scope);
        }
        self.follow_metadata();
    }
}

/// Describes a topic that is protected in both images, and that `after` lacks or keeps less of. Skips the scopes in
/// `late_unprotects`: delayed requests may have removed and restored those between the two images.
pub(super) fn find_breach(
    before: &MetadataImage,
    after: &MetadataImage,
    late_unprotects: &BTreeSet<Scope>,
) -> Option<String> {
    let [first, second] = [before, after].map(MetadataImage::rows::<Protection>);
    let is_lasting = |it: &Scope| second.get(it).is_some() && !late_unprotects.contains(it);
    let lasting = Vec::from_iter(first.keys().filter(is_lasting));
    lasting.iter().flat_map(|scope| before.topics_in(scope)).find_map(|name| {
        let [old, new] = [before, after].map(|it| it.topic(name).map(|topic| topic.topic_id));
        if old != new {
            return Some(format!("the protected topic {name} was deleted"));
        }
        let rules = |it: &MetadataImage| RetentionRules::of(&it.topic_config(name, NodeId::NONE));
        let key = rules(before).loosened_key(&rules(after))?;
        Some(format!("the protected topic {name} keeps less by {key}"))
    })
}
