//! The host of an ACL: `*`, an IP address or a CIDR range. Addresses are compared by value, not by spelling.

use std::net::IpAddr;

use ipnet::IpNet;

/// The number of bits before the IPv4 address in an IPv4-mapped IPv6 address, `::ffff:a.b.c.d`.
const MAPPED_PREFIX: u8 = 96;

/// A set of client addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    pub(super) mask: Mask,
    pub(super) network: u128,
}

/// An address family, and the number of leading bits that are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mask {
    Any,
    V4(u8),
    V6(u8),
}

impl Host {
    /// Parses `*`, an IP address or a CIDR range. Returns `None` for text that can match no client,
    /// such as a DNS name.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self { mask: Mask::Any, network: 0 });
        }
        // Java appends the interface to a link-local address.
        let address = text.split_once('%').map_or(text, |(address, _)| address);
        let range = text.parse().or_else(|_| address.parse::<IpAddr>().map(IpNet::from)).ok()?;
        let (first, bits) = (range.network(), range.prefix_len());
        let mask = match (first, first.to_canonical()) {
            (IpAddr::V4(_), _) => Mask::V4(bits),
            (_, IpAddr::V4(_)) => Mask::V4(bits.checked_sub(MAPPED_PREFIX)?),
            _ => Mask::V6(bits),
        };
        Some(Self { mask, network: mask.network_of(Some(first))? })
    }
}

impl Mask {
    /// Returns the network part of `address` under this mask, or `None` if the address family differs. An
    /// unknown address matches only the `*` mask.
    pub(super) fn network_of(self, address: Option<IpAddr>) -> Option<u128> {
        let (value, ignored) = match (self, address.map(|it| it.to_canonical())) {
            (Self::Any, _) => return Some(0),
            (Self::V4(bits), Some(IpAddr::V4(it))) => (u128::from(it.to_bits()), 32 - bits),
            (Self::V6(bits), Some(IpAddr::V6(it))) => (it.to_bits(), 128 - bits),
            _ => return None,
        };
        Some(value.checked_shr(ignored.into()).unwrap_or(0))
    }
}
