//! Firewall rules of the network proxy that stop only part of a node's peer traffic.
//!
//! Rules for replica streams and metadata read frame headers, so they match nothing under TLS.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::codec;
use crate::protocol::native::{FRAME_HEADER_SIZE, FrameHeader, Hello, Kind, Purpose};

/// The largest write, in bytes, that [`Rule::DropLarge`] lets through.
const PACKET_MAX: usize = 1500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Blocks connections to the node: rejects them if `refuses`, and otherwise stalls them.
    Inbound { refuses: bool },
    /// Blocks connections that the node opens: rejects them if `refuses`, and otherwise stalls them.
    Outbound { refuses: bool },
    /// Stalls the replica streams that followers open to the node.
    Replication,
    /// Stalls Raft appends and snapshots that are sent to the node.
    Metadata,
    /// Stalls large writes from and to the node. As in TCP, all later bytes wait behind them.
    DropLarge,
}

#[derive(Debug)]
pub(super) struct Barrier {
    node: i32,
    rule: Rule,
    has_matched: AtomicBool,
}

impl Barrier {
    pub(super) fn new(node: i32, rule: Rule) -> Self {
        Self { node, rule, has_matched: AtomicBool::new(false) }
    }

    pub(super) fn has_matched(&self) -> bool {
        self.has_matched.load(Ordering::Relaxed)
    }

    /// Returns true if this rule makes the peer port of `node` refuse connections.
    pub(super) fn closes_port_of(&self, node: i32) -> bool {
        self.node == node && self.rule == Rule::Inbound { refuses: true }
    }

    pub(super) fn refuses(&self, flow: &Flow) -> bool {
        matches!(self.rule, Rule::Inbound { refuses: true } | Rule::Outbound { refuses: true })
            && self.holds(flow, 0)
    }

    /// Returns true if the rule holds back a chunk of `size` bytes on this connection.
    pub(super) fn holds(&self, flow: &Flow, size: usize) -> bool {
        let matches = match self.rule {
            Rule::Inbound { .. } => flow.listener == self.node,
            Rule::Outbound { .. } => flow.dialler == self.node,
            Rule::Replication => flow.listener == self.node && flow.is_replica.get() == Some(&true),
            Rule::Metadata => flow.raft_follower.get() == Some(&self.node),
            Rule::DropLarge => {
                size > PACKET_MAX && [flow.dialler, flow.listener].contains(&self.node)
            }
        } && flow.dialler != flow.listener;
        self.has_matched.fetch_or(matches, Ordering::Relaxed);
        matches
    }
}

/// What the proxy knows about one connection between two nodes.
#[derive(Debug)]
pub(super) struct Flow {
    dialler: i32,
    listener: i32,
    is_replica: OnceLock<bool>,
    /// The Raft follower on this connection: the node that received its first Raft append or snapshot. It can be the
    /// node that opened the connection, because a broker may open one for the Raft leader to send requests over.
    raft_follower: OnceLock<i32>,
}

/// The proxy's position in the frame stream of one direction of a connection.
#[derive(Debug, Default)]
pub(super) struct Position {
    frame_left: usize,
    header: Vec<u8>,
}

impl Flow {
    pub(super) fn new(dialler: i32, listener: i32) -> Self {
        Self { dialler, listener, is_replica: OnceLock::new(), raft_follower: OnceLock::new() }
    }

    /// Parses the frame headers in the next chunk to classify the connection. Must see every chunk: after a
    /// missed Raft append, it would mistake the reply for an append.
    pub(super) fn inspect(&self, receiver: i32, position: &mut Position, mut chunk: &[u8]) {
        loop {
            let skipped = position.frame_left.min(chunk.len());
            let wanted = (FRAME_HEADER_SIZE - position.header.len()).min(chunk.len() - skipped);
            position.frame_left -= skipped;
            position.header.extend(&chunk[skipped..skipped + wanted]);
            chunk = &chunk[skipped + wanted..];
            let Some(header) = position.header.first_chunk() else { return };
            position.frame_left =
                FrameHeader::decode(header, usize::MAX).map_or(usize::MAX, |header| {
                    self.on_frame(receiver, &header, chunk);
                    header.body_size + header.payload_size
                });
            position.header.clear();
        }
    }

    fn on_frame(&self, receiver: i32, header: &FrameHeader, rest: &[u8]) {
        match (header.kind, rest.get(..header.body_size)) {
            (Kind::Hello, Some(body)) if receiver == self.listener => {
                let hello: Result<Hello, _> = codec::decode("hello", body, body.len() as u64);
                self.is_replica
                    .get_or_init(|| hello.is_ok_and(|it| it.purpose == Purpose::Replica));
            }
            (Kind::RaftAppend | Kind::RaftSnapshot, _) => {
                self.raft_follower.get_or_init(|| receiver);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::native::Frame;

    fn flow(dialler: i32, listener: i32, purpose: Purpose) -> Flow {
        let flow = Flow::new(dialler, listener);
        let hello = Hello { cluster_id: None, node: None, purpose, software: String::new() };
        flow.inspect(
            listener,
            &mut Position::default(),
            &Frame::new(Kind::Hello, 0, &hello).encode_head(),
        );
        if purpose == Purpose::Control {
            // An append and its reply.
            for receiver in [listener, dialler] {
                flow.inspect(
                    receiver,
                    &mut Position::default(),
                    &Frame::new(Kind::RaftAppend, 1, &()).encode_head(),
                );
            }
        }
        flow
    }

    #[test]
    fn an_append_is_found_wherever_the_chunks_end() {
        let [other, append] =
            [Kind::WhoAmI, Kind::RaftAppend].map(|it| Frame::new(it, 1, &7).encode_head());
        let bytes = [&other[..], &append[..]].concat();
        for size in 1..=bytes.len() {
            let (flow, mut position) = (Flow::new(2, 1), Position::default());
            bytes.chunks(size).for_each(|chunk| flow.inspect(1, &mut position, chunk));
            flow.inspect(2, &mut Position::default(), &append);
            assert!(Barrier::new(1, Rule::Metadata).holds(&flow, 1), "chunks of {size}");
        }
    }

    #[test]
    fn each_rule_holds_only_its_own_traffic() {
        let flows = [
            flow(2, 1, Purpose::Control),
            flow(2, 1, Purpose::Replica),
            flow(1, 2, Purpose::Control),
            flow(1, 2, Purpose::Replica),
            flow(2, 3, Purpose::Control),
        ];
        for (rule, size, expected) in [
            (Rule::Inbound { refuses: false }, 1, &[0, 1][..]),
            (Rule::Outbound { refuses: false }, 1, &[2, 3]),
            (Rule::Replication, 1, &[1]),
            (Rule::Metadata, 1, &[0]),
            (Rule::DropLarge, 1500, &[]),
            (Rule::DropLarge, 1501, &[0, 1, 2, 3]),
        ] {
            let barrier = Barrier::new(1, rule);
            let held: Vec<usize> = (0..5).filter(|it| barrier.holds(&flows[*it], size)).collect();
            assert_eq!(held, expected, "{rule:?}");
            assert_eq!(barrier.has_matched(), !expected.is_empty());
        }
    }
}
