//! `GET /kontiki/constraints`: the conditions that can make the registry reject a change, but that
//! no route of Confluent's API reports. Dry runs need them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::guid::{format_guid, parse_guid};
use super::{Decision, Evaluation, Result, State};

/// The answer to `GET /kontiki/constraints`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Constraints {
    /// The reason why `_schemas` accepts no writes. `None` if it is writable.
    pub read_only: Option<String>,
    pub size_max: usize,
    size: usize,
    /// Always 8. The commands of release 0.4.0 rehearse by older rules if they find less.
    #[serde(default)]
    format_level: i16,
    /// The ids of permanently deleted schemas, each with the schema's digest. Empty unless the
    /// request has `?import=true`.
    retired_ids: BTreeMap<i32, String>,
}

impl Evaluation<'_> {
    pub(super) fn constraints(&self) -> Result<Decision> {
        let retired =
            self.request.flag("import")?.then_some(&self.state.retired).into_iter().flatten();
        let constraints = Constraints {
            read_only: (self.context.read_only)(),
            size_max: self.context.size_max,
            size: self.state.size,
            format_level: 8,
            retired_ids: retired.map(|(id, it)| (*id, format_guid(*it))).collect(),
        };
        Ok(json!(constraints).into())
    }
}

impl State {
    /// Adds the state's size and the ids of permanently deleted schemas from `constraints` to a state that was rebuilt
    /// from REST API responses, which lack both.
    pub fn adopt(&mut self, constraints: &Constraints) {
        self.size = self.size.max(constraints.size);
        self.retired.extend(
            constraints.retired_ids.iter().filter_map(|(id, it)| Some((*id, parse_guid(it)?))),
        );
    }
}
