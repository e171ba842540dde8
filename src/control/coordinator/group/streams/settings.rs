//! The configs of a streams group that are stored with its assignment.

use crate::metadata::config::StreamsValues;
use crate::protocol::kafka::StreamsKeyValue;

impl StreamsValues {
    /// The streams group configs that task assignment depends on, in the form in which the group's record stores them.
    pub(super) fn assignment_configs(&self) -> Vec<StreamsKeyValue> {
        let tags = self.rack_aware_tags.join(",");
        let configs = [
            ("num.standby.replicas", self.standby_replicas.to_string()),
            ("rack.aware.assignment.tags", tags),
        ];
        let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
        set.map(|(key, value)| StreamsKeyValue { key: key.into(), value: value.into() }).collect()
    }
}
