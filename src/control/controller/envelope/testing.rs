//! Controller requests that exist only in unit tests.

use serde::{Deserialize, Serialize};

use super::{Access, Request};
use crate::controller::request::invalid;
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::envelope::testing::Note;
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::testing::{Unfinalized, schema};
use crate::protocol::envelope::{Message, Schema};

/// A test request that writes a note and returns the text that it replaced. Only nodes may write note 0.
#[derive(Debug, Serialize, Deserialize)]
pub struct PutNote {
    pub id: u32,
    pub text: String,
    pub validate_only: bool,
}

impl PutNote {
    pub fn new(id: u32, text: &str) -> Self {
        Self { id, text: text.to_owned(), validate_only: false }
    }
}

impl Message for PutNote {
    const SCHEMA: Schema = schema("PutNote", 60_000);
}

impl Request for PutNote {
    type Reply = Option<String>;

    fn access(&self) -> Access {
        if self.id == 0 { Access::NodesOnly } else { Access::Cluster(AclOperation::Alter) }
    }

    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn summary(&self) -> String {
        format!("put note {}", self.id)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, Option<String>), Refusal> {
        if self.text.is_empty() {
            return invalid("a note needs a text");
        }
        let record = MetadataRecord::put_row(&self.id, &Note::new(&self.text, Some(principal)));
        Ok((vec![record], image.rows::<Note>().get(&self.id).map(|note| note.text)))
    }
}

impl Request for Unfinalized {
    type Reply = ();

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn is_change(&self) -> bool {
        false
    }

    fn summary(&self) -> String {
        "do nothing".to_owned()
    }

    fn decide(
        &self,
        _: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((Vec::new(), ()))
    }
}
