//! The processes that talk to this node: their control connections and their last messages.
//!
//! A refused connection says nothing about established ones: a draining proxy or a firewall refuses too. So a process
//! that is connected and keeps sending counts as alive, whatever a probe finds. A killed process loses its connections at
//! once, so this does not delay failover.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::QuorumConfig;
use super::membership::introduction::Profile;
use super::work::Work;
use crate::protocol::native::NodeHello;
use crate::types::{HostPort, IncarnationId, NodeId, time};

/// Processes without a connection are forgotten after this much silence.
const RETENTION: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Contacts {
    /// A process that is silent for this long no longer counts as alive.
    pub(super) silence_max: Duration,
    /// The roles, address and format level that this process reports to other nodes.
    pub(super) own_profile: Mutex<Profile>,
    /// The address of the active controller that confirmed this node's membership. This node's metadata
    /// may not list that voter yet.
    pub(super) admitted_by: Mutex<Option<HostPort>>,
    pub(super) work: Work,
    known: Mutex<BTreeMap<(NodeId, IncarnationId), Contact>>,
}

#[derive(Debug)]
struct Contact {
    first_seen: Instant,
    connections: usize,
    /// True if the process's last connection has ended. Messages that are still being served then do
    /// not prove that it is alive.
    is_closed: bool,
    /// The time of the last message accepted from this process.
    heard: Option<Instant>,
    first_refused: Option<Instant>,
    profile: Option<Profile>,
}

impl Contacts {
    pub(super) fn new(config: &QuorumConfig) -> Self {
        let own_profile = Mutex::new(Profile::new(config));
        Self {
            silence_max: 2 * config.broker_session,
            own_profile,
            admitted_by: Mutex::default(),
            work: Work::default(),
            known: Mutex::default(),
        }
    }

    fn with<T>(&self, node: &NodeHello, change: impl FnOnce(&mut Contact) -> T) -> T {
        let (key, now) = ((node.node_id, node.incarnation), time::now());
        let mut known = self.known.lock();
        if !known.contains_key(&key) {
            known.retain(|_, it| {
                it.connections > 0 || now - it.heard.unwrap_or(it.first_seen) < RETENTION
            });
        }
        change(known.entry(key).or_insert(Contact {
            first_seen: now,
            connections: 0,
            is_closed: false,
            heard: None,
            first_refused: None,
            profile: None,
        }))
    }

    pub(super) fn on_connected(&self, node: &NodeHello) {
        self.with(node, |contact| {
            contact.connections += 1;
            contact.is_closed = false;
        });
    }

    /// Records a closed connection from `node`. Returns true if it was that process's last connection.
    pub(super) fn on_disconnected(&self, node: &NodeHello) -> bool {
        self.with(node, |contact| {
            contact.connections = contact.connections.saturating_sub(1);
            contact.is_closed = contact.connections == 0;
            contact.is_closed
        })
    }

    pub(super) fn on_message(&self, node: &NodeHello) {
        self.with(node, |contact| contact.heard = Some(time::now()));
    }

    pub(super) fn on_introduced(&self, node: &NodeHello, profile: Profile) {
        self.with(node, |contact| contact.profile = Some(profile));
    }

    /// The connected processes that have reported their roles, address and format level.
    pub(super) fn profiles(&self) -> Vec<(NodeId, Profile)> {
        let known = self.known.lock();
        let connected = known.iter().filter(|(_, contact)| contact.connections > 0);
        connected.filter_map(|((id, _), contact)| Some((*id, contact.profile.clone()?))).collect()
    }

    /// The nodes that have recently sent a Raft message or a controller request, as only members of a cluster do.
    pub(super) fn heard(&self) -> Vec<NodeId> {
        let known = self.known.lock();
        known.iter().filter_map(|((id, _), it)| self.live_silence(it).map(|_| *id)).collect()
    }

    pub(super) fn was_accepted(&self, node: &NodeHello) -> bool {
        self.with(node, |contact| contact.heard.is_some())
    }

    /// Notes that the process was refused. Returns the time since its first refusal, or `None` if this is the first.
    pub(super) fn on_refused(&self, node: &NodeHello) -> Option<Duration> {
        self.with(node, |contact| {
            let (first, now) = (contact.first_refused, time::now());
            contact.first_refused = first.or(Some(now));
            first.map(|first| now - first)
        })
    }

    /// Whether the process has an open connection and has used it recently.
    pub(super) fn is_connected(&self, node_id: NodeId, incarnation: IncarnationId) -> bool {
        let known = self.known.lock();
        let contact = known.get(&(node_id, incarnation));
        contact.is_some_and(|it| it.connections > 0 && self.live_silence(it).is_some())
    }

    /// Returns the time since the last message from a live process with `node_id` and an incarnation other than
    /// `asker`, if there is one.
    pub(super) fn rival_silence(&self, node_id: NodeId, asker: IncarnationId) -> Option<Duration> {
        let known = self.known.lock();
        let rivals = known.iter().filter(|((id, other), _)| *id == node_id && *other != asker);
        rivals.filter_map(|(_, contact)| self.live_silence(contact)).min()
    }

    fn live_silence(&self, contact: &Contact) -> Option<Duration> {
        let silence = time::now() - contact.heard?;
        (!contact.is_closed && silence < self.silence_max).then_some(silence)
    }
}
