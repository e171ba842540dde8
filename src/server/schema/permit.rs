//! Checks that the caller for whom a node decodes records may read their schemas. Anybody who can write a record can
//! put any id into it.

use std::collections::HashMap;
use std::fmt;

use parking_lot::Mutex;

use super::registry::id_path;
use super::wire::SchemaId;
use super::{Error, Result};
use crate::net::BoxFuture;

type Ask = Box<dyn Fn(String) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// One caller's right to schemas, for the duration of one request.
pub struct Permit {
    ask: Ask,
    verdicts: Mutex<HashMap<SchemaId, Result<()>>>,
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit").finish_non_exhaustive()
    }
}

impl Permit {
    /// `ask` sends a GET for a path to the registry as the caller, and returns the reason if that fails.
    pub fn new(ask: Ask) -> Self {
        Self { ask, verdicts: Mutex::default() }
    }

    pub(super) async fn check(&self, id: SchemaId) -> Result<()> {
        let known = self.verdicts.lock().get(&id).cloned();
        if let Some(verdict) = known {
            return verdict;
        }
        let verdict = (self.ask)(id_path(id)).await.map_err(Error::invalid);
        self.verdicts.lock().insert(id, verdict.clone());
        verdict
    }
}
