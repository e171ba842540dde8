//! The group configs that the leader of a share-partition applies.

use crate::broker::Broker;
use crate::coordinator::group::share::window::Limits;

pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

#[derive(Debug, Clone, Copy)]
pub(crate) struct ShareConfig {
    pub(crate) limits: Limits,
    pub(crate) may_renew: bool,
    pub(super) committed_only: bool,
}

impl Broker {
    pub(crate) fn share_config(&self, group: &str) -> ShareConfig {
        let settings = self.group_settings();
        self.publication.with_image(|image| {
            let (text, number) =
                (|key| settings.text(image, group, key), |key| settings.number(image, group, key));
            ShareConfig {
                limits: Limits {
                    lock_ms: number("share.record.lock.duration.ms").try_into().unwrap_or(i32::MAX),
                    deliveries_max: number("share.delivery.count.limit")
                        .try_into()
                        .unwrap_or(i16::MAX),
                    locks_max: number("share.partition.max.record.locks"),
                    has_dead_letters: !text(DEAD_LETTER_TOPIC).is_empty(),
                },
                may_renew: text("share.renew.acknowledge.enable").eq_ignore_ascii_case("true"),
                committed_only: text("share.isolation.level")
                    .eq_ignore_ascii_case("read_committed"),
            }
        })
    }
}
