//! Parses a node's settings into typed values. The other files of `config` add a method to the reader for each group of
//! settings.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use crate::types::settings;

pub(super) struct Reader<'a>(settings::Reader<'a>);

impl<'a> Reader<'a> {
    pub(super) fn new(texts: &'a BTreeMap<String, String>) -> Self {
        Self(settings::Reader::new(texts))
    }

    /// A reader that treats every entry of `set` as explicitly configured.
    pub(super) fn of_given(set: BTreeMap<&'a str, &'a str>) -> Self {
        Self(settings::Reader { set, problems: Vec::new(), adjustments: Vec::new() })
    }

    /// Runs `read` on a settings reader over `texts`, the unparsed values by key. Returns its result, or all the
    /// configuration errors that it recorded.
    pub(super) fn read<T>(
        texts: &'a BTreeMap<String, String>,
        read: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, Vec<String>> {
        let mut reader = Self::new(texts);
        let value = read(&mut reader);
        if reader.problems.is_empty() { Ok(value) } else { Err(reader.into_problems()) }
    }

    pub(super) fn into_problems(self) -> Vec<String> {
        self.0.problems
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
