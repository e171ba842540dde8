//! Tests admin requests under difficult conditions: stopped or lost brokers, full disks and repeated resource
//! names.

mod moves;
mod new_topics;
mod plans;
mod repeated_names;
mod reserved_space;
