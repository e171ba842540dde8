//! Reads the authorizer's settings.

use super::{Config, Problems};
use crate::security::acl::AclSettings;

impl Config {
    /// `None` if the node has no authorizer.
    pub(crate) fn authorizer(&self) -> Result<Option<AclSettings>, Problems> {
        AclSettings::parse(|key| self.texts.get(key).map(String::as_str))
            .map_err(|problem| Problems(vec![problem]))
    }
}
