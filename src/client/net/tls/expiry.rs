//! Reports that a listener's certificate is about to expire, or has expired.

use super::Tls;
use super::certificate::parse;
use super::context::Context;
use crate::types::log::{error, warn};
use crate::types::time;

/// All times are in seconds.
const NOTICE_MAX: i64 = 14 * 86_400;
const REPEAT: i64 = 3600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    Near,
    Past,
}

impl Expiry {
    /// With the seconds that are left.
    fn of(context: &Context, now: i64) -> Option<(Self, i64)> {
        match context.expires_at? - now {
            left @ ..0 => Some((Self::Past, left)),
            left @ 0..NOTICE_MAX if left < notice(context)? => Some((Self::Near, left)),
            _ => None,
        }
    }
}

impl Tls {
    /// With a sentence for the operator. `None` while the expiry is far away.
    pub fn expiry(&self) -> Option<(Expiry, String)> {
        let (expiry, seconds_left) = Expiry::of(&self.context.load(), time::wall_ms() / 1000)?;
        let state = match seconds_left / 3600 {
            _ if expiry == Expiry::Past => "has expired, so new connections fail".to_owned(),
            0 => "expires within an hour".to_owned(),
            hours @ ..48 => format!("expires within {} hours", hours + 1),
            hours => format!("expires within {} days", hours / 24 + 1),
        };
        Some((expiry, format!("the TLS certificate of listener {} {state}", self.settings.name)))
    }
}

#[derive(Debug, Default)]
pub(super) struct ExpiryWatch {
    /// With the time of the log line.
    logged: Option<(Expiry, i64)>,
}

impl ExpiryWatch {
    /// Returns what it logged.
    pub(super) fn poll(&mut self, listener: &str, context: &Context, now: i64) -> Option<Expiry> {
        let (expiry, seconds_left) = Expiry::of(context, now)?;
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
