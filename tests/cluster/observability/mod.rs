//! Logs, metrics and `kontiki doctor` of real nodes.

mod doctor;
#[cfg(target_os = "linux")]
mod logs;
mod metrics;
