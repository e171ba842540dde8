//! Kafka's limits on client connections: per broker, per listener and per address, and the creation rate.
//!
//! A connection that exceeds a count limit is refused, and one that exceeds a rate limit is delayed.
//! Lowering a limit does not close existing connections.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::types::log::warn;

const CONNECTIONS: &str = "max.connections";
const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";
const RATE: &str = "max.connection.creation.rate";

/// The window of the connection creation rate. A burst of up to one window's quota is admitted
/// without delay.
const RATE_WINDOW: Duration = Duration::from_secs(1);

/// The limits on the number and creation rate of client connections. A field that is `None` means
/// unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionLimits {
    broker: Quota,
    listeners: BTreeMap<Arc<str>, Quota>,
    per_ip: Option<usize>,
    overrides: Vec<(String, usize)>,
    /// The number of connections that the open-file limit allows across all client listeners.
    pub descriptors: Option<usize>,
    /// The listener that is exempt from the broker-wide count and rate limits: the inter-broker listener,
    /// if there are several listeners.
    pub protected: Option<Arc<str>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Quota {
    connections: Option<usize>,
    per_second: Option<usize>,
}

impl ConnectionLimits {
    pub fn at_most(connections: usize) -> Self {
        let broker = Quota { connections: Some(connections), per_second: None };
        Self { broker, ..Self::default() }
    }

    /// Parses the connection limits of the broker and of `listeners` from the node's settings. `setting` returns the
    /// value of a key.
    pub fn parse<'a>(
        listeners: &[&str],
        setting: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Self, String> {
        let number = |key: &str| {
            let parse = |text: &str| {
                text.trim()
                    .parse()
                    .map_err(|_| format!("{key}={text}: must be a number, 0 or more"))
            };
            setting(key).map(parse).transpose()
        };
        let quota = |prefix: &str| -> Result<Quota, String> {
            let connections = number(&format!("{prefix}{CONNECTIONS}"))?;
            Ok(Quota { connections, per_second: number(&format!("{prefix}{RATE}"))? })
        };
        let mut limits = Self { broker: quota("")?, per_ip: number(PER_IP)?, ..Self::default() };
        for &name in listeners {
            limits.listeners.insert(name.into(), quota(&super::listener_prefix(name))?);
        }
        let overrides = setting(OVERRIDES).unwrap_or_default().split(',').map(str::trim);
        for item in overrides.filter(|item| !item.is_empty()) {
            let parsed = item.rsplit_once(':').and_then(|(host, count)| {
                let host = Some(host.trim_matches([' ', '[', ']'])).filter(|it| !it.is_empty())?;
                Some((host.to_owned(), count.trim().parse().ok()?))
            });
            let invalid = || format!("{OVERRIDES}: {item:?} is not HOST:COUNT");
            limits.overrides.push(parsed.ok_or_else(invalid)?);
        }
        if limits.per_ip == Some(0) && limits.overrides.is_empty() {
            return Err(format!("{PER_IP}=0 would refuse every client; also set {OVERRIDES}"));
        }
        Ok(limits)
    }

    fn resolve_overrides(&self) -> BTreeMap<IpAddr, usize> {
        let mut resolved = BTreeMap::new();
        for (host, count) in &self.overrides {
            match (host.as_str(), 0).to_socket_addrs() {
                Ok(found) => resolved.extend(found.map(|it| (it.ip().to_canonical(), *count))),
                Err(error) => warn!(host, %error, "cannot resolve a host in {OVERRIDES}"),
            }
        }
        resolved
    }

    /// The connection count and rate limits for `listener`: the broker-wide ones (none if it is exempt), and its own.
    fn quotas(&self, listener: &str) -> (Quota, Quota) {
        let is_protected = self.protected.as_deref() == Some(listener);
        let broker = if is_protected { Quota::default() } else { self.broker };
        (broker, self.listeners.get(listener).copied().unwrap_or_default())
    }
}

/// Counts the connections of all client listeners of a node.
#[derive(Debug, Default)]
pub struct Admission(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    limits: ConnectionLimits,
    overrides: BTreeMap<IpAddr, usize>,
    broker: Usage,
    listeners: BTreeMap<Arc<str>, Usage>,
    addresses: BTreeMap<IpAddr, usize>,
}

#[derive(Debug, Default)]
struct Usage {
    connections: usize,
    /// The rate limiter's virtual time: each new connection advances it by 1/rate seconds, starting no earlier than
    /// now. A connection is delayed by as much as this time is more than `RATE_WINDOW` ahead.
    settled_at: Option<Instant>,
}

/// A guard that counts one connection against the limits until the guard is dropped.
#[derive(Debug)]
pub struct Admitted {
    admission: Arc<Admission>,
    listener: Arc<str>,
    address: IpAddr,
}

impl Admission {
    /// Replaces the connection limits. Blocks while the host names in
    /// `max.connections.per.ip.overrides` are resolved.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        let overrides = limits.resolve_overrides();
        let mut state = self.0.lock();
        (state.limits, state.overrides) = (limits, overrides);
    }

    /// Admits a new connection if it is within all count limits. The error names the limit that was
    /// reached.
    pub fn admit(
        self: &Arc<Self>,
        listener: &Arc<str>,
        address: IpAddr,
    ) -> Result<Admitted, String> {
        let address = address.to_canonical();
        let State { limits, overrides, broker, listeners, addresses } = &mut *self.0.lock();
        let own = listeners.entry(listener.clone()).or_default();
        let (broker_quota, own_quota) = limits.quotas(listener);
        let check = |key: &str, open: usize, limit: Option<usize>| match limit {
            Some(limit) if open >= limit => Err(format!("{key}={limit}")),
            _ => Ok(()),
        };
        check(CONNECTIONS, broker.connections, broker_quota.connections)?;
        check(CONNECTIONS, broker.connections, limits.descriptors)
            .map_err(|limit| format!("{limit} (set by the open-file limit)"))?;
        check(CONNECTIONS, own.connections, own_quota.connections)
            .map_err(|limit| super::listener_prefix(listener) + &limit)?;
        let from_address = addresses.get(&address).copied().unwrap_or(0);
        match overrides.get(&address) {
            Some(limit) => check(OVERRIDES, from_address, Some(*limit))?,
            None => check(PER_IP, from_address, limits.per_ip)?,
        }
        broker.connections += 1;
        own.connections += 1;
        addresses.insert(address, from_address + 1);
        Ok(Admitted { admission: self.clone(), listener: listener.clone(), address })
    }
}

impl Admitted {
    /// Charges the connection to the creation rates, and returns how long it must wait.
    pub fn charge(&self, now: Instant) -> Duration {
        let State { limits, broker, listeners, .. } = &mut *self.admission.0.lock();
        let (broker_quota, own_quota) = limits.quotas(&self.listener);
        let own = listeners.entry(self.listener.clone()).or_default();
        broker.charge(broker_quota, now).max(own.charge(own_quota, now))
    }

    /// Returns true if more than half of the broker's or the listener's connection limit is in use.
    pub fn is_crowded(&self) -> bool {
        let State { limits, broker, listeners, .. } = &*self.admission.0.lock();
        let own = listeners.get(&self.listener).map_or(0, |usage| usage.connections);
        let over_half = |open, limit: Option<usize>| limit.is_some_and(|it| it.div_ceil(2) < open);
        over_half(broker.connections, limits.broker.connections)
            || over_half(broker.connections, limits.descriptors)
            || over_half(own, limits.quotas(&self.listener).1.connections)
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let State { broker, listeners, addresses, .. } = &mut *self.admission.0.lock();
        broker.connections -= 1;
        listeners.entry(self.listener.clone()).and_modify(|usage| usage.connections -= 1);
        if let Some(open @ 2..) = addresses.remove(&self.address) {
            addresses.insert(self.address, open - 1);
        }
    }
}

impl Usage {
    fn charge(&mut self, quota: Quota, now: Instant) -> Duration {
        let Some(rate) = quota.per_second else { return Duration::ZERO };
        // Kafka caps each delay at one window, so a rate of 0 admits one connection a second.
        let cost = RATE_WINDOW / u32::try_from(rate.max(1)).unwrap_or(u32::MAX);
        let settled_at = self.settled_at.map_or(now, |at| at.max(now)) + cost;
        self.settled_at = Some(settled_at);
        settled_at.saturating_duration_since(now + RATE_WINDOW)
    }
}

#[cfg(test)]
#[path = "admission_test.rs"]
mod tests;
