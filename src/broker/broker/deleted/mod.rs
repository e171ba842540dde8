//! The broker's part in deleting and undeleting topics: renaming their logs, and asking for purges.

mod purge;
mod renames;

pub(super) use purge::keep_purging;
pub(super) use renames::{Renames, Unrenamed};
