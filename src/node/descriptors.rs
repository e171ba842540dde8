//! Divides the open-file limit among the client, peer and admin ports, so that connections leave enough
//! descriptors for storage and the quorum.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::admin;
use crate::net::Limits;
use crate::types::log::warn;

/// The file descriptors reserved for runtimes, listeners, the metadata log and outgoing
/// connections to other nodes.
const RESERVED: usize = 48;

/// The maximum number of connections on each kind of port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Connections {
    pub(super) clients: usize,
    pub(super) peers: usize,
    pub(super) admin: usize,
}

impl Connections {
    /// Raises the process's soft open-file limit to the hard limit, and divides it among the ports. `clients_max`
    /// is `max.connections`.
    pub(super) fn of_process(clients_max: usize) -> Self {
        let maximum = getrlimit(Resource::Nofile).maximum;
        // If the system refuses, the soft limit is divided.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
        let connections = Self::within(limit.unwrap_or(usize::MAX), clients_max);
        if connections.clients < clients_max {
            warn!(
                descriptors = limit,
                "max.connections is {} because of the open-file limit; raise that with `ulimit -n`",
                connections.clients
            );
        }
        connections
    }

    /// The highest value that `max.connections` can take at run time.
    pub(super) fn clients_ceiling() -> usize {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
        Self::within(limit.unwrap_or(usize::MAX), usize::MAX).clients
    }

    fn within(descriptors: usize, clients_max: usize) -> Self {
        let admin = (descriptors / 32).clamp(4, admin::CONNECTIONS_MAX);
        let peers = (descriptors / 16).clamp(12, Limits::DEFAULT.connections_max);
        let storage = descriptors / 3;
        let rest = descriptors.saturating_sub(RESERVED + storage + admin + peers);
        Self { clients: rest.min(descriptors / 2).max(4).min(clients_max), peers, admin }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_ports_leave_a_third_of_the_descriptors_to_storage() {
        for limit in [128, 256, 1024, 4096, 1 << 20, usize::MAX] {
            let Connections { clients, peers, admin } = Connections::within(limit, 10_000);
            assert!(limit - clients - peers - admin >= limit / 3 + RESERVED, "{limit}");
        }
        let expected = Connections { clients: 512, peers: 64, admin: 32 };
        assert_eq!(Connections::within(1024, 10_000), expected);
    }
}
