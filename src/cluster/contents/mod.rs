//! Adds the sizes, offsets and disk use that brokers report to views of the metadata. All brokers
//! are asked concurrently.
//!
//! Invariant: nothing here fails or retries. A number that lacks some broker's report is `None`, with the reason
//! beside it. The caller must already have authorized the views that it passes in.

mod consumers;
mod disks;
mod survey;
mod topics;

pub(super) use self::survey::Survey;
