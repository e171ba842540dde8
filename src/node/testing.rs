//! A node in the process of a test.

#![allow(clippy::unwrap_used, reason = "it serves tests only")]

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;

use super::Node;
use crate::config::Config;

/// Nobody listens there, nor will any other test: each address is given once, and others use the usual loopback address.
pub fn free_address() -> String {
    static GIVEN: Mutex<BTreeSet<SocketAddr>> = Mutex::new(BTreeSet::new());
    let host = if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        "127.0.0.2"
    } else {
        "127.0.0.1"
    };
    loop {
        let listener = TcpListener::bind((host, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        if GIVEN.lock().insert(address) {
            return address.to_string();
        }
    }
}

/// A cluster of its own, for clients at this address. Blocks until they are served.
pub fn start(data: &Path, client: &str) -> Node {
    let settings = [
        ("node.id", "1".to_owned()),
        ("data.dir", data.display().to_string()),
        ("listeners", client.to_owned()),
        ("peer.listener", free_address()),
        ("admin.listener", free_address()),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value));
    let node = Node::start(Config::load(None, &settings).unwrap()).unwrap();
    node.wait_until_ready(Duration::from_secs(120)).unwrap();
    node
}
