//! Logs, metrics and `kontiki doctor` of real nodes.

mod doctor;
mod lag;
#[cfg(target_os = "linux")]
mod logs;
mod metrics;
