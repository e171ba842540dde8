//! Validates the schema ids of a record without producing it.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_schemas::registry::{Code, Failure};

use super::Validator;
use crate::broker::Broker;
use crate::metadata::config::schemas::Validation;
use crate::record::schema_ids::{SchemaId, SchemaIds};
use crate::types::gather::Gather;
use crate::types::time;

impl Broker {
    /// Returns the reason why a record with these schema ids would be refused, or `None` if it would be
    /// accepted. Call it on any runtime.
    pub async fn check_schema_ids(
        self: &Arc<Self>,
        topic: &str,
        rules: [Validation; 2],
        ids: SchemaIds,
    ) -> Result<Option<String>, Failure> {
        let mut validator = Validator {
            broker: self.clone(),
            snapshot: self.schemas.snapshot(),
            topic: topic.into(),
            rules,
            sequence: None,
            deadline: time::now(),
            accepted: [SchemaId::Null; 2],
            refused: ids.into_iter().enumerate().gather::<BTreeSet<_>>(),
        };
        if validator.check(&ids).is_none() {
            return Ok(None);
        }
        self.on_data(move |_| async move {
            validator.refresh().await.map_err(|it| Code::Unavailable.because(it))?;
            Ok(validator.check(&ids))
        })
        .await
    }
}
