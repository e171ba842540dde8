//! The wait of a shorter retention at format level 8, whose metadata has only the time of the last change. Until the
//! upgrade is finalised, each replica derives its waits from the configs that it has had, and none ends early.

use std::sync::Arc;

use crate::metadata::MetadataImage;
use crate::metadata::change_notes::RetentionChanged;
use crate::metadata::config::TopicConfig;
use crate::metadata::config::retention::RetentionRules;
use crate::metadata::retention_wait::Wait;
use crate::protocol::envelope::Form;
use crate::storage::PartitionLog;
use crate::types::cluster_clock::SKEW_MAX_MS;

/// The `config` for a `log` that is opened, and may have missed a change. It then deletes nothing for one wait.
pub(super) fn on_open(
    mut config: Arc<TopicConfig>,
    log: &PartitionLog,
    image: &MetadataImage,
) -> Arc<TopicConfig> {
    let changed =
        image.rows::<RetentionChanged>().get(&()).filter(|_| image.form() == Form::Level8);
    // Both times are those of a controller.
    let age_ms =
        changed.map(|it| image.time_ms.saturating_sub(it.0).saturating_sub_unsigned(SKEW_MAX_MS));
    if age_ms.is_some_and(|it| it < image.retention_wait_ms()) {
        let now_ms = log.with_clock(|it| it.now_ms());
        let until_ms = now_ms.saturating_add(image.retention_wait_ms());
        Arc::make_mut(&mut config)
            .waits
            .add(now_ms, Wait { rules: RetentionRules::KEEP_ALL, until_ms });
    }
    config
}

/// The `config` that replaces that of `log`, with the waits that the log has and the one that begins now.
pub(super) fn on_change(
    mut config: Arc<TopicConfig>,
    log: &PartitionLog,
    image: &MetadataImage,
) -> Arc<TopicConfig> {
    if image.form() == Form::Current {
        return config;
    }
    let (old, now_ms) = (log.config(), log.with_clock(|it| it.now_ms()));
    let (rules, mut waits) = (RetentionRules::of(&old), old.waits.clone());
    if RetentionRules::of(&config).is_stricter_than(rules) {
        waits.add(
            now_ms,
            Wait { rules, until_ms: now_ms.saturating_add(image.retention_wait_ms()) },
        );
    }
    Arc::make_mut(&mut config).waits = waits;
    config
}
