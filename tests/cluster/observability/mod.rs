//! Tests of logs, metrics and `kontiki doctor` with real nodes.

pub(crate) mod conditions;
mod doctor;
mod lag;
#[cfg(target_os = "linux")]
mod logs;
mod metrics;
