//! Admin requests in a cluster that is not at rest: with stopped or lost brokers, full disks and repeated names.

mod moves;
mod new_topics;
mod plans;
mod repeated_names;
mod reserved_space;
