//! A mock schema registry on loopback, and fixture records that confluent-kafka's serializers wrote against it
//! (`generate.py`).

#![allow(dead_code, unreachable_pub, reason = "unit tests and cluster tests use different parts")]

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde_json::Value;

static FIXTURES: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../data/schemas/fixtures.json")).expect("valid JSON")
});

#[derive(Debug)]
pub struct Fixture {
    pub name: String,
    pub subject: String,
    pub id: u32,
    pub bytes: Vec<u8>,
    /// The record's `__value_schema_id` header, if the schema id is not in the value's bytes.
    pub header: Option<Vec<u8>>,
    pub json: Value,
}

pub fn fixtures() -> impl Iterator<Item = Fixture> {
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    FIXTURES["records"].as_array().expect("an array").iter().map(move |record| Fixture {
        name: text(&record["name"]),
        subject: text(&record["subject"]),
        id: record["id"].to_string().parse().expect("an id"),
        bytes: from_hex(&text(&record["hex"])),
        header: record["header"].as_str().map(from_hex),
        json: record["json"].clone(),
    })
}

pub fn fixture(name: &str) -> Fixture {
    fixtures().find(|it| it.name == name).expect("a fixture of that name")
}

fn from_hex(text: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}

#[derive(Debug, Default)]
struct State {
    responses: HashMap<String, (u16, String)>,
    requests: Vec<String>,
    stalled: Option<Vec<TcpStream>>,
    is_stopped: bool,
}

#[derive(Debug)]
pub struct MockRegistry {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl MockRegistry {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let registry = Self { address, state: Arc::default() };
        for (path, body) in FIXTURES["routes"].as_object().expect("an object") {
            registry.respond(path, 200, body);
        }
        let state = registry.state.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !state.lock().is_stopped) {
                serve(socket, &state);
            }
        });
        registry
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn respond(&self, path: &str, status: u16, body: impl ToString) {
        self.state.lock().responses.insert(path.to_owned(), (status, body.to_string()));
    }

    /// The request line and headers of each request so far.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().requests.clone()
    }

    /// Makes the registry read all further requests without ever answering them.
    pub fn stall(&self) {
        self.state.lock().stalled.get_or_insert_default();
    }
}

impl Drop for MockRegistry {
    fn drop(&mut self) {
        self.state.lock().is_stopped = true;
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut socket: TcpStream, state: &Mutex<State>) {
    let lines = BufReader::new(&socket).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
    let mut state = state.lock();
    let found = head.split([' ', '?']).nth(1).and_then(|path| state.responses.get(path).cloned());
    let (status, body) = found.unwrap_or((404, r#"{"error_code":40403}"#.to_owned()));
    state.requests.push(head);
    if let Some(stalled) = &mut state.stalled {
        return stalled.push(socket);
    }
    let headers = format!("content-length: {}\r\nlocation: /schemas/ids/1", body.len());
    let _ =
        socket.write_all(format!("HTTP/1.1 {status} Mock\r\n{headers}\r\n\r\n{body}").as_bytes());
}
