//! Parses and classifies the addresses in listener settings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::types::HostPort;
use crate::types::listener::ListenerName;

/// The longest DNS name, with its final dot.
const HOST_LENGTH_MAX: usize = 254;

/// Parses `NAME://HOST:PORT`. A bare `HOST:PORT` gets the listener name PLAINTEXT.
pub(super) fn parse_named(text: &str) -> Result<(ListenerName, HostPort), String> {
    let Some((name, address)) = text.split_once("://") else {
        return Ok((ListenerName::default(), parse(text)?));
    };
    if name.is_empty() || !name.chars().all(is_name_character) {
        return Err(format!("{name:?} is not a listener name"));
    }
    Ok((ListenerName::new(name), parse(address)?))
}

/// Parses `HOST:PORT`. The host may be empty.
pub(super) fn parse(text: &str) -> Result<HostPort, String> {
    let invalid = |reason: &str| format!("{text:?} is not HOST:PORT: {reason}");
    let (host, port) = text.rsplit_once(':').ok_or_else(|| invalid("the port is missing"))?;
    let port = port.parse().map_err(|_| invalid("the port must be a number from 0 to 65535"))?;
    let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
    if !host.is_empty() && !is_host(host) {
        return Err(invalid(&format!("{host:?} is not a host name or an IP address")));
    }
    Ok(HostPort { host: host.to_owned(), port })
}

/// Stands in for an invalid address while the remaining problems are collected.
pub(super) fn placeholder() -> HostPort {
    HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port: 0 }
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.".contains(character)
}

fn is_host(host: &str) -> bool {
    if host.contains(':') {
        let (ip, zone) = host.split_once('%').unwrap_or((host, ""));
        return ip.parse::<Ipv6Addr>().is_ok() && zone.chars().all(is_name_character);
    }
    let labels: Vec<_> = host.strip_suffix('.').unwrap_or(host).split('.').collect();
    if labels.len() >= 4 && labels.iter().all(|it| it.bytes().all(|byte| byte.is_ascii_digit())) {
        return labels.len() == 4 && labels.iter().all(|label| label.parse::<u8>().is_ok());
    }
    host.len() <= HOST_LENGTH_MAX && host.chars().all(is_name_character) && !labels.contains(&"")
}

fn ip(host: &str) -> Option<IpAddr> {
    host.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

/// Returns true if `host` means every interface. That includes the empty host, and short forms of
/// 0.0.0.0 such as `0`.
pub(super) fn is_wildcard(host: &str) -> bool {
    host.chars().all(|it| it == '0' || it == '.') || ip(host).is_some_and(|ip| ip.is_unspecified())
}

pub(super) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || ip(host).is_some_and(|ip| ip.is_loopback())
}

/// Whether the two addresses certainly cannot be bound at the same time.
pub(super) fn overlap(a: &HostPort, b: &HostPort) -> bool {
    let ip_of = |host: &str| ip(if host == "localhost" { "127.0.0.1" } else { host });
    let hosts_overlap = match (ip_of(&a.host), ip_of(&b.host)) {
        (Some(a), Some(b)) if a.is_ipv4() != b.is_ipv4() => false,
        _ => a.host == b.host || is_wildcard(&a.host) || is_wildcard(&b.host),
    };
    a.port == b.port && a.port != 0 && hosts_overlap
}

/// The host name of this machine, fully qualified if the hosts file has it so, as it does in a Kubernetes pod.
pub(super) fn machine_name() -> Result<String, String> {
    let system = rustix::system::uname();
    let short = system.nodename().to_string_lossy();
    let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    let name = qualified(&short, &hosts);
    if !is_host(name) {
        return Err(format!("cannot advertise this machine's name {name:?}"));
    }
    Ok(name.to_owned())
}

pub(super) fn qualified<'a>(short: &'a str, hosts: &'a str) -> &'a str {
    let canonical = hosts.lines().find_map(|line| {
        let mut names = line.split('#').next()?.split_whitespace().skip(1);
        let first = names.next()?;
        (first.strip_prefix(short)?.starts_with('.') && names.any(|it| it == short))
            .then_some(first)
    });
    canonical.unwrap_or(short)
}
