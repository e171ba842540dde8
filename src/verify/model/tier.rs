//! Randomly enables, reconfigures or disables the tiering of topics between the steps of the test workload.
//!
//! The reference model treats local and tiered records alike. Of these changes, only disabling may remove records.

use super::reference::Model;
use crate::metadata::tier::{
    COPY_DISABLE, COPY_LAG_MS, DELETE_ON_DISABLE, ENABLE, LOCAL_BYTES, LOCAL_MS,
};
use crate::types::random::Seeded;

/// Configs, as (name, value) pairs.
type TierConfigs = Vec<(&'static str, String)>;

/// Draws the tiered storage changes of one run.
#[derive(Debug)]
pub struct Tiers {
    random: Seeded,
    /// Whether this run may turn tiering off. Most runs do not, because the model must then tolerate the loss of all
    /// earlier records.
    turns_off: bool,
}

/// A change of one topic's tiering configs. The driver reports its outcome with [`Model::end_tier_change`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierChange {
    pub topic: String,
    pub configs: TierConfigs,
    pub turns_off: bool,
}

fn owned<const N: usize>(configs: [(&'static str, &str); N]) -> TierConfigs {
    configs.map(|(key, value)| (key, value.to_owned())).into()
}

impl Tiers {
    /// Creates the generator of tiering changes. The same seed gives the same changes.
    pub fn new(seed: u64) -> Self {
        let mut random = Seeded(seed ^ 0x7469_6572);
        Self { turns_off: random.below(4) == 0, random }
    }

    /// Draws the tiered storage settings that all brokers use.
    pub fn settings(&mut self, url: &str) -> TierConfigs {
        owned([
            ("remote.storage.url", url),
            ("remote.log.manager.task.interval.ms", self.pick(&["40", "100", "300"])),
            ("remote.log.delete.delay.ms", self.pick(&["0", "500", "500"])),
            ("follower.fetch.last.tiered.offset.enable", self.pick(&["true", "true", "false"])),
        ])
    }

    /// Draws the tiering configs of a new topic. If empty, the topic may be tiered later, when it has records.
    pub fn creation_configs(&mut self) -> TierConfigs {
        if self.random.below(3) == 0 { Vec::new() } else { self.enabled() }
    }

    /// Randomly picks a change of one topic's tiering configs to make after a test step, or none. `mirrors` are mirror
    /// topics, which may be picked too although `model` does not know them.
    pub fn draw(&mut self, model: &Model, mirrors: &[String]) -> Option<TierChange> {
        let mut topics = Vec::from_iter(model.partitions().into_iter().map(|it| it.topic));
        topics.extend_from_slice(mirrors);
        if topics.is_empty() || self.random.below(8) > 0 {
            return None;
        }
        let topic = topics.swap_remove(self.random.below(topics.len()));
        let kind = self.random.below(6);
        let turns_off = kind == 0 && self.turns_off && !mirrors.contains(&topic);
        let configs = match kind {
            _ if turns_off => owned([(ENABLE, "false"), (DELETE_ON_DISABLE, "true")]),
            1 => owned([
                (COPY_DISABLE, "true"),
                (LOCAL_MS, "-2"),
                (LOCAL_BYTES, "-2"),
                (COPY_LAG_MS, "0"),
            ]),
            _ => self.enabled(),
        };
        Some(TierChange { topic, configs, turns_off })
    }

    fn enabled(&mut self) -> TierConfigs {
        let [ms, bytes, lag] = self.pick(&[
            ["0", "-2", "0"],
            ["0", "-2", "0"],
            ["200", "-2", "100"],
            ["-2", "300", "0"],
        ]);
        owned([
            (ENABLE, "true"),
            (COPY_DISABLE, "false"),
            (LOCAL_MS, ms),
            (LOCAL_BYTES, bytes),
            (COPY_LAG_MS, lag),
        ])
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random.below(all.len())]
    }
}
