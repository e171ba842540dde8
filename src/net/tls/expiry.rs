//! Reports that a listener's certificate is about to expire, or has expired.

use super::Tls;
use super::certificate::parse;
use super::context::Context;
use crate::types::log::{error, warn};
use crate::types::time;

/// The longest time before a certificate's expiry at which warnings start. All times in this module
/// are in seconds.
const NOTICE_MAX: i64 = 14 * 86_400;
const REPEAT: i64 = 3600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    Near,
    Past,
}

impl Expiry {
    /// Returns the certificate's expiry state and the seconds left, or `None` if the expiry is not
    /// near.
    fn of(context: &Context, now: i64) -> Option<(Self, i64)> {
        match context.expires_at? - now {
            left @ ..0 => Some((Self::Past, left)),
            left @ 0..NOTICE_MAX if left < warning_period(context)? => Some((Self::Near, left)),
            _ => None,
        }
    }
}

impl Tls {
    /// Returns the expiry state of the listener's certificate or its CA, with a message for the
    /// operator. `None` if neither expires soon.
    pub fn expiry(&self) -> Option<(Expiry, String)> {
        let (context, now) = (self.context.load(), time::wall_ms() / 1000);
        let subject = format!("the TLS certificate of listener {}", self.settings.name);
        Some(match Expiry::of(&context, now) {
            Some((Expiry::Past, _)) => {
                (Expiry::Past, format!("{subject} has expired, so new connections fail"))
            }
            Some((expiry, left)) => (expiry, format!("{subject} {}", describe(left))),
            // Never `Past`: nodes and Java clients ignore the dates of a trusted CA.
            None => {
                let state = describe(seconds_left_of_ca(&context, now)?);
                let remedy =
                    "OpenSSL clients refuse an expired CA, so renew it in all trust stores";
                (Expiry::Near, format!("the CA of {subject} {state}; {remedy}"))
            }
        })
    }
}

fn describe(seconds_left: i64) -> String {
    match seconds_left.div_euclid(3600) {
        ..0 => "has expired".to_owned(),
        0 => "expires within an hour".to_owned(),
        hours @ 1..48 => format!("expires within {} hours", hours + 1),
        hours => format!("expires within {} days", hours / 24 + 1),
    }
}

/// Returns the seconds until the CA of the listener's certificate expires. `None` if that is not soon,
/// or if the CA is not in the trust store.
fn seconds_left_of_ca(context: &Context, now: i64) -> Option<i64> {
    let (start, end) =
        context.verifier.as_ref()?.trusted.anchor_validity(&context.key.as_ref()?.cert)?;
    Some(end - now).filter(|left| *left < NOTICE_MAX.min((end - start) / 5))
}

#[derive(Debug, Default)]
pub(super) struct ExpiryWatch {
    /// The expiry state that was last logged, and when, in Unix seconds.
    logged: Option<(Expiry, i64)>,
}

impl ExpiryWatch {
    /// Logs a near or past certificate expiry, repeating the same message at most hourly. Returns the
    /// state if it was logged.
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

/// Returns the warning period before expiry: a fifth of the certificate's lifetime, so that short-lived
/// certificates that are renewed on time cause no warning.
fn warning_period(context: &Context) -> Option<i64> {
    let leaf = parse(context.key.as_ref()?.cert.first()?).ok()?;
    let validity = leaf.validity();
    Some((validity.not_after.timestamp() - validity.not_before.timestamp()) / 5)
}
