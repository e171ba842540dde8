//! A mock Kafka broker whose logs and faults are scripted by the test, for behaviour that a Kontiki
//! source never shows.

mod answers;
mod topic;

use std::collections::BTreeMap;
use std::future::ready;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_protocol::protocol::kafka::{Api, Reader, RequestHeader};
use parking_lot::{Condvar, Mutex, MutexGuard};

pub(super) use self::topic::Topic;
use crate::harness::kafka::sized;
use crate::harness::{Ports, eventually};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Release {
    /// Kafka 2.0, whose metadata has no leader epochs.
    Kafka2_0,
    /// Kafka 2.1, which has no topic ids.
    Kafka2_1,
    #[default]
    Kafka3_1,
}

/// A fault that replaces the scripted broker's response to every request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Silence,
    Hangup,
    /// Sends these raw bytes, without a length prefix.
    Bytes(&'static [u8]),
}

/// A kind of request to the mock source broker that a test can hold back, to pause a `kontiki link` command there. With
/// long sync intervals, only such a command sends these requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Fence,
    ReadEnds,
    ReadAcls,
}

#[derive(Debug, Default)]
pub(super) struct Script {
    pub(super) release: Release,
    pub(super) cluster_id: String,
    pub(super) fault: Option<Fault>,
    pub(super) topics: BTreeMap<&'static str, Topic>,
    /// The committed offsets by group and topic, which are reported with the topic's leader epoch.
    pub(super) offsets: BTreeMap<(&'static str, &'static str), i64>,
    /// The topics that have an ACL which denies writes.
    pub(super) fenced: Vec<String>,
    /// The delay of each response, and the delay of the first response on a connection.
    pub(super) delays: (Duration, Duration),
    pub(super) lacks: Option<Api>,
    /// The highest number of responses that were being delayed at the same time.
    pub(super) delayed_max: usize,
    delayed: usize,
    port: u16,
    /// The kind of request that the mock broker holds back for the test, and whether such a request has arrived.
    gate: Option<(Step, bool)>,
    /// Counts how often the test has changed which requests are held back (`gate`). A held request resumes at the next
    /// change.
    gates: usize,
    is_closed: bool,
}

impl Script {
    /// Returns the topic with this name, creating it if it does not exist.
    pub(super) fn topic(&mut self, name: &'static str) -> &mut Topic {
        self.topics.entry(name).or_insert_with(Topic::new)
    }
}

#[derive(Debug, Default)]
struct Shared {
    script: Mutex<Script>,
    changed: Condvar,
}

/// A scripted Kafka broker that listens on loopback until it is dropped.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) address: String,
    shared: Arc<Shared>,
    _ports: Ports,
}

impl Source {
    pub(super) fn start(write: impl FnOnce(&mut Script)) -> Self {
        let ports = Ports::reserve();
        let listener = TcpListener::bind(("127.0.0.1", ports.port(0))).unwrap();
        let address = listener.local_addr().unwrap();
        let source = Self { address: address.to_string(), shared: Arc::default(), _ports: ports };
        source.edit(|script| {
            (script.port, script.cluster_id) =
                (address.port(), format!("scripted-{}", address.port()));
            write(script);
        });
        let shared = source.shared.clone();
        thread::spawn(move || {
            let open = listener.incoming().take_while(|_| !shared.script.lock().is_closed);
            for stream in open.flatten() {
                let shared = shared.clone();
                thread::spawn(move || shared.serve(stream));
            }
        });
        source
    }

    /// Changes the script atomically: no request sees a partial change.
    pub(super) fn edit<T>(&self, change: impl FnOnce(&mut Script) -> T) -> T {
        let result = change(&mut self.shared.script.lock());
        self.shared.changed.notify_all();
        result
    }

    /// Releases the blocked requests, and blocks subsequent requests of `step`, if given.
    pub(super) fn hold(&self, step: Option<Step>) {
        self.edit(|it| (it.gate, it.gates) = (step.map(|step| (step, false)), it.gates + 1));
    }

    pub(super) async fn holds_a_request(&self) {
        eventually("the source holds a request", || {
            let gate = self.shared.script.lock().gate;
            ready(gate.filter(|it| it.1).map(drop).ok_or_else(|| format!("{gate:?}")))
        })
        .await;
    }

    /// Closes the scripted broker's listener. Its port stays reserved.
    pub(super) fn close(&self) {
        self.edit(|script| script.is_closed = true);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(&self.address);
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let first = self.script.lock().delays.1;
        thread::sleep(first);
        loop {
            let mut size = [0; 4];
            stream.read_exact(&mut size)?;
            // Such as the beginning of a TLS handshake.
            if size[0] > 0 {
                return Ok(());
            }
            let mut frame = BytesMut::zeroed(u32::from_be_bytes(size) as usize);
            stream.read_exact(&mut frame)?;
            let mut script = self.script.lock();
            self.changed
                .wait_while(&mut script, |it| it.fault == Some(Fault::Silence) && !it.is_closed);
            let answer = match script.fault {
                _ if script.is_closed => return Ok(()),
                Some(Fault::Bytes(bytes)) => bytes.to_vec(),
                Some(Fault::Silence | Fault::Hangup) => return Ok(()),
                None => {
                    let mut body = Reader::new(frame);
                    let header = RequestHeader::read(&mut body).unwrap();
                    let api = Api::from_key(header.api_key).unwrap();
                    sized(&answers::answer(self, &mut script, api, &header, body))
                }
            };
            script.delayed += 1;
            script.delayed_max = script.delayed_max.max(script.delayed);
            let delay = script.delays.0;
            drop(script);
            thread::sleep(delay);
            self.script.lock().delayed -= 1;
            stream.write_all(&answer)?;
        }
    }

    /// Blocks the current request while the test holds back requests of `step`.
    fn pass(&self, script: &mut MutexGuard<'_, Script>, step: Step) {
        if script.gate.is_some_and(|it| it.0 == step) {
            script.gate = Some((step, true));
            let own = script.gates;
            self.changed.wait_while(script, |it| it.gates == own && !it.is_closed);
        }
    }
}
