//! Logs that a listener's certificate is about to expire, or has expired.

use super::certificate::parse;
use super::context::Context;
use crate::types::log::{error, warn};

/// All times are in seconds.
const NOTICE_MAX: i64 = 14 * 86_400;
const REPEAT: i64 = 3600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    Near,
    Past,
}

#[derive(Debug, Default)]
pub(super) struct ExpiryWatch {
    /// With the time of the log line.
    logged: Option<(Expiry, i64)>,
}

impl ExpiryWatch {
    /// Returns what it logged.
    pub(super) fn poll(&mut self, listener: &str, context: &Context, now: i64) -> Option<Expiry> {
        let seconds_left = context.expires_at? - now;
        let expiry = match seconds_left {
            ..0 => Expiry::Past,
            0..NOTICE_MAX if seconds_left < notice(context)? => Expiry::Near,
            _ => return None,
        };
        if self.logged.is_some_and(|(last, at)| last == expiry && (now - at).abs() < REPEAT) {
            return None;
        }
        self.logged = Some((expiry, now));
        match expiry {
            Expiry::Near => warn!(
                listener,
                seconds_left, "the TLS certificate expires soon; replace the key store"
            ),
            Expiry::Past => error!(
                listener,
                "the TLS certificate has expired and new connections fail; replace the key store"
            ),
        }
        Some(expiry)
    }
}

/// A fifth of the lifetime, so that short-lived certificates that are renewed on time cause no warning.
fn notice(context: &Context) -> Option<i64> {
    let leaf = parse(context.key.as_ref()?.cert.first()?).ok()?;
    let validity = leaf.validity();
    Some((validity.not_after.timestamp() - validity.not_before.timestamp()) / 5)
}
