//! Ports that nobody else takes, also not between two starts of a node.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// Below the range from which systems take the local ports of outgoing connections.
const FIRST: u16 = 20_000;
const BLOCK: u16 = 16;
const BLOCKS: u16 = 700;

/// A block of ports. Its first port is bound for as long as this lives, and tells other test processes to keep off.
#[derive(Debug)]
pub(crate) struct Ports {
    base: u16,
    _guard: TcpListener,
}

impl Ports {
    pub(crate) fn reserve() -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).expect("below BLOCKS");
        for _ in 0..BLOCKS {
            let block = (start + NEXT.fetch_add(1, Ordering::Relaxed)) % BLOCKS;
            if let Some(ports) = Self::containing(FIRST + block * BLOCK) {
                return ports;
            }
        }
        panic!("no free block of ports");
    }

    /// The block that has this port, if it is free.
    pub(crate) fn containing(port: u16) -> Option<Self> {
        let base = port - (port - FIRST) % BLOCK;
        let guard = TcpListener::bind(("127.0.0.1", base)).ok()?;
        (1..BLOCK).all(|i| is_free(base + i)).then_some(Self { base, _guard: guard })
    }

    /// The `i`th port of the block, from 0.
    pub(crate) fn port(&self, i: u16) -> u16 {
        assert!(i + 1 < BLOCK);
        self.base + 1 + i
    }
}

/// Does not listen: a process that another test is starting holds a copy of every socket until its `exec`, and the copy of
/// a listener would keep the port from its owner.
fn is_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).and_then(|()| socket.bind(([127, 0, 0, 1], port).into())).is_ok()
}
