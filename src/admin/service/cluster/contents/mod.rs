//! What topics and disks hold, gathered from all brokers at once and added to views of the metadata.
//!
//! Invariant: nothing here fails or retries. A number that lacks a broker's part is `None`, with the reason beside it.
//! The views that are passed in have been authorized.

mod consumers;
mod disks;
mod survey;
mod topics;

pub(super) use self::survey::Survey;
