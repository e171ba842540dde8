//! Parses a node's settings into typed values. The other files of `config` add a method to the reader for each group of
//! settings.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use super::Problems;
use crate::types::settings;

pub(super) struct Reader<'a>(settings::Reader<'a>);

impl<'a> Reader<'a> {
    pub(super) fn new(texts: &'a BTreeMap<String, String>) -> Self {
        Self(settings::Reader::new(texts))
    }

    /// Returns the problems that were found, or else the adjustments.
    pub(super) fn finish(self) -> Result<Vec<String>, Problems> {
        let settings::Reader { problems, mut adjustments, .. } = self.0;
        adjustments.sort();
        if problems.is_empty() { Ok(adjustments) } else { Err(Problems(problems)) }
    }
}

impl<'a> Deref for Reader<'a> {
    type Target = settings::Reader<'a>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Reader<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
