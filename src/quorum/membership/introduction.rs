//! Introductions: two nodes tell each other their roles, their address and the newest format level (on-disk and
//! protocol version) that they support.
//!
//! Dedicated controllers do not register as brokers, so this is how the active controller knows them. An introduction
//! travels as the payload of a cluster formation (`Form`) frame and writes nothing. The first release ignores the
//! payload and replies without one.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::codec::{self, Envelope};
use crate::contacts::Contacts;
use crate::net::{self, Identity, Reply};
use crate::protocol::native::{FormReply, FormRequest, Frame, Kind, NodeHello, WireError};
use crate::transport::Transport;
use crate::types::roles::Roles;
use crate::types::{HostPort, NodeId};
use crate::{Inner, QuorumConfig};

const PROFILE: Envelope =
    Envelope { what: "node profile", magic: *b"KTnp", version: 1, size_max: 16 << 10 };
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) roles: Roles,
    pub(crate) peer: HostPort,
    pub(crate) format_level_max: i16,
    /// The controllers that this node is ready to form or join a cluster with. Empty until it is ready.
    pub(crate) founders: BTreeSet<NodeId>,
}

impl Profile {
    pub(crate) fn new(config: &QuorumConfig) -> Self {
        let (roles, founders) = (Roles::Combined, BTreeSet::new());
        let (peer, format_level_max) = (config.peer.clone(), *config.format_levels.end());
        Self { roles, peer, format_level_max, founders }
    }
}

/// A node's reply when another node introduces itself: its identity, cluster, roles and address.
#[derive(Debug, Clone)]
pub(crate) struct Introduced {
    pub(crate) node: FormReply,
    /// The node's roles, address and newest supported format version. `None` if its release predates node roles.
    pub(crate) profile: Option<Profile>,
}

impl Introduced {
    /// The newest format level of the node's binary.
    pub(crate) fn format_level_max(&self) -> i16 {
        self.profile.as_ref().map_or(1, |profile| profile.format_level_max)
    }

    pub(crate) fn is_broker_only(&self) -> bool {
        self.profile.as_ref().is_some_and(|profile| profile.roles == Roles::Broker)
    }
}

pub(crate) fn is_introduction(frame: &Frame) -> bool {
    PROFILE.open_versioned(&frame.payload).is_ok()
}

pub(crate) async fn introduce(
    transport: &Transport,
    identity: &Identity,
    contacts: &Contacts,
    address: &HostPort,
) -> Result<Introduced, net::Error> {
    let own = contacts.own_profile.lock().clone();
    let payload = PROFILE.seal(&own).into();
    let (node_id, directory_id) = (identity.node_id, identity.directory_id);
    let request = FormRequest { node_id, directory_id, peer: own.peer, decided: None };
    let ask = |payload| transport.exchange(address, Kind::Form, &request, payload, TIMEOUT);
    let (node, payload) = match ask(payload).await {
        // It knows other payloads, but not this one.
        Err(net::Error::Remote(WireError::Malformed(_))) => ask(bytes::Bytes::new()).await?,
        answered => answered?,
    };
    let profile = (!payload.is_empty()).then(|| PROFILE.open(&payload)).transpose()?;
    Ok(Introduced { node, profile })
}

impl Inner {
    pub(crate) async fn introduce(&self, address: &HostPort) -> Result<Introduced, net::Error> {
        introduce(&self.transport, &self.identity, &self.contacts, address).await
    }

    pub(crate) fn own_introduction(&self) -> Introduced {
        let (node_id, directory_id) = (self.identity.node_id, self.identity.directory_id);
        let node = FormReply { node_id, directory_id, cluster: self.config.directory.cluster() };
        Introduced { node, profile: Some(self.contacts.own_profile.lock().clone()) }
    }

    pub(crate) fn on_introduction(
        &self,
        from: Option<NodeHello>,
        frame: &Frame,
    ) -> Result<Reply, WireError> {
        let malformed = |error: codec::Error| WireError::Malformed(error.to_string());
        let profile = PROFILE.open(&frame.payload).map_err(malformed)?;
        if let Some(from) = from {
            self.contacts.on_introduced(&from, profile);
        }
        let Introduced { node, profile } = self.own_introduction();
        let payload = profile.map(|own| PROFILE.seal(&own)).unwrap_or_default().into();
        Ok(Reply { payload, ..Reply::new(&node) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_introduction_matches_its_golden_bytes() {
        Golden::new("introduction")
            .with::<Profile>("Profile")
            .with_bytes("profile envelope", "empty body", &PROFILE.seal_bytes(&[]))
            .check();
    }
}
