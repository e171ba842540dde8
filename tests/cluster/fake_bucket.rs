//! A mock object store on loopback with the bucket `b`. It implements the parts of the S3 and GCS APIs that
//! Kontiki uses, and has a settable clock and injectable faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

pub(crate) const KEY_ID: &str = "made-up-id";
/// The number of keys per page of a listing; small, so that listings have several pages.
const PAGE: usize = 3;

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) bucket: String,
    pub(crate) key: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
    /// True if the request line has an absolute URL, as a request to a proxy does.
    pub(crate) is_proxied: bool,
}

impl Request {
    /// Returns the value of a header, or an empty string if it is absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// Writes a credentials file with this session token, for `remote.storage.credentials.file`.
pub(crate) fn write_keys(path: &Path, token: &str) {
    let keys = [("session.token", token), ("access.key.id", KEY_ID), ("secret.access.key", "s")];
    let lines = keys.map(|(key, value)| format!("rsm.config.storage.aws.{key}={value}\n"));
    std::fs::write(path, lines.concat()).expect("written");
}

#[derive(Clone, Copy)]
pub(crate) enum Fault {
    Refuse(u16, &'static str),
    /// Responds with this HTTP status and body.
    Answer(u16, &'static str),
    /// The request takes effect, but the connection closes without a response.
    LoseAnswer,
    CutAnswer,
    /// Delays the response by this duration.
    Delay(Duration),
    /// No answer comes, and the request takes effect only with [`State::deliver_held`].
    Hold,
}

type Objects = BTreeMap<String, (Vec<u8>, u32)>;
type Script = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
pub(crate) struct State {
    /// The bucket's objects by key, each with the second at which it was written.
    pub(crate) objects: Objects,
    /// If set, these objects replace the bucket's contents at the next request for a backup's data file.
    pub(crate) change_at_data: Option<Objects>,
    pub(crate) now_s: u32,
    pub(crate) held: Vec<Request>,
    /// A pause per 100 KB that slows down uploads on new connections.
    pub(crate) pause_per_100_kb: Duration,
    script: Option<Script>,
}

pub(crate) struct FakeBucket {
    pub(crate) endpoint: String,
    state: Arc<Mutex<State>>,
}

impl FakeBucket {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let state = shared.clone();
                thread::spawn(move || serve(&socket, &state));
            }
        });
        Self { endpoint, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn script(&self, script: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        self.state().script = Some(Box::new(script));
    }

    pub(crate) fn put(&self, key: &str, bytes: &[u8]) {
        let mut state = self.state();
        let now_s = state.now_s;
        state.objects.insert(key.to_owned(), (bytes.to_vec(), now_s));
    }

    pub(crate) fn keys(&self, prefix: &str) -> Vec<String> {
        self.state().objects.keys().filter(|it| it.starts_with(prefix)).cloned().collect()
    }
}

fn serve(mut socket: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut input = BufReader::new(socket);
    let pause = state.lock().pause_per_100_kb;
    while let Some(request) = read_request(&mut input, pause)? {
        let mut state = state.lock();
        let fault = state.script.as_mut().and_then(|script| script(&request));
        let answer = match fault {
            Some(Fault::Refuse(status, code)) => error(status, code),
            Some(Fault::Answer(status, body)) => response(status, "", body.as_bytes()),
            Some(Fault::Hold) => {
                state.held.push(request);
                Vec::new()
            }
            _ => state.answer(request),
        };
        drop(state);
        if let Some(Fault::Delay(delay)) = fault {
            thread::sleep(delay);
        }
        match fault {
            Some(Fault::LoseAnswer) => return Ok(()),
            Some(Fault::CutAnswer) => return socket.write_all(&answer[..answer.len() - 1]),
            _ => socket.write_all(&answer)?,
        }
    }
    Ok(())
}

fn read_request(input: &mut impl BufRead, pause: Duration) -> io::Result<Option<Request>> {
    let lines = input.by_ref().lines().take_while(|it| !it.as_ref().is_ok_and(String::is_empty));
    let lines: Vec<String> = lines.collect::<io::Result<_>>()?;
    let Some((first, headers)) = lines.split_first() else { return Ok(None) };
    let headers: BTreeMap<_, _> = (headers.iter().filter_map(|it| it.split_once(": ")))
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect();
    let mut body =
        vec![0; headers.get("content-length").map_or(0, |it| it.parse().expect("a size"))];
    for part in body.chunks_mut(100_000) {
        thread::sleep(pause);
        Read::read_exact(input, part)?;
    }
    let [method, target, _] = first.split(' ').collect::<Vec<_>>()[..] else { return Ok(None) };
    let host = headers.get("host").map_or("", String::as_str);
    let relative = target.strip_prefix(&format!("http://{host}"));
    let (is_proxied, target) = (relative.is_some(), relative.unwrap_or(target));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = form_urlencoded::parse(&path.as_bytes()[1..]).next().unwrap_or_default().0;
    let (bucket, key) = match host.split_once(".localhost") {
        Some((bucket, _)) => (bucket, &*path),
        None => path.split_once('/').unwrap_or((&path, "")),
    };
    let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let [method, bucket, key] = [method, bucket, key].map(str::to_owned);
    Ok(Some(Request { method, bucket, key, query, headers, body, is_proxied }))
}

fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let (size, modified) = (body.len(), "Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT");
    let head = format!(
        "HTTP/1.1 {status} X\r\nETag: \"e\"\r\n{modified}\r\n{headers}Content-Length: {size}\r\n\r\n"
    );
    [head.as_bytes(), body].concat()
}

fn error(status: u16, code: &str) -> Vec<u8> {
    let body = format!("<Error><Code>{code}</Code><Message>details</Message></Error>");
    response(status, "", body.as_bytes())
}

impl State {
    pub(crate) fn deliver_held(&mut self) {
        for request in std::mem::take(&mut self.held) {
            self.answer(request);
        }
    }

    fn answer(&mut self, request: Request) -> Vec<u8> {
        if let Some(objects) = self.change_at_data.take_if(|_| request.key.contains("/data/")) {
            self.objects = objects;
        }
        let login = request.headers.get("authorization").filter(|it| it.starts_with("AWS4"));
        if login.is_some_and(|it| !it.contains(&format!("Credential={KEY_ID}/"))) {
            return error(403, "InvalidAccessKeyId");
        }
        match (request.method.as_str(), self.objects.get(&request.key)) {
            _ if request.bucket != "b" => error(404, "NoSuchBucket"),
            ("GET", _) if request.key.is_empty() => {
                response(200, "", self.list(&request.query).as_bytes())
            }
            ("GET" | "DELETE", None) => error(404, "NoSuchKey"),
            ("GET", Some((bytes, _))) => {
                let range = request.headers.get("range").and_then(|it| it[6..].split_once('-'));
                let Some(range) = range else { return response(200, "", bytes) };
                let [first, last] =
                    [range.0, range.1].map(|it| it.parse::<usize>().expect("a position"));
                let header = format!("Content-Range: bytes {first}-{last}/{}\r\n", bytes.len());
                response(206, &header, &bytes[first..=last])
            }
            ("PUT", _) => {
                self.objects.insert(request.key, (request.body, self.now_s));
                response(200, "", &[])
            }
            ("DELETE", _) => {
                self.objects.remove(&request.key);
                response(200, "", &[])
            }
            ("POST", _) if request.query.contains_key("delete") => {
                let mut result = String::from("<DeleteResult>");
                for part in String::from_utf8_lossy(&request.body).split("<Key>").skip(1) {
                    let key = part.split_once("</Key>").expect("closed").0;
                    self.objects.remove(key);
                    let _ = write!(result, "<Deleted><Key>{key}</Key></Deleted>");
                }
                response(200, "", (result + "</DeleteResult>").as_bytes())
            }
            _ => error(501, "NotImplemented"),
        }
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let get = |name| query.get(name).map_or("", String::as_str);
        let (prefix, after) = (get("prefix"), get("continuation-token"));
        let entry = |key: &String| {
            let folder = key.strip_prefix(prefix)?.find('/').filter(|_| get("delimiter") == "/");
            Some(folder.map_or(&key[..], |end| &key[..=prefix.len() + end]).to_owned())
        };
        let entries: BTreeSet<_> = self.objects.keys().filter_map(entry).collect();
        let entries: Vec<_> = entries.iter().filter(|it| it.as_str() > after).collect();
        let (mut contents, mut folders) = (String::new(), String::new());
        for key in entries.iter().take(PAGE) {
            let _ = match self.objects.get(*key) {
                Some((bytes, at)) => write!(
                    contents,
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T{:02}:{:02}:{:02}Z</LastModified></Contents>",
                    bytes.len(),
                    at / 3600,
                    at / 60 % 60,
                    at % 60
                ),
                None => write!(folders, "<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"),
            };
        }
        if entries.len() > PAGE {
            let _ = write!(
                folders,
                "<NextContinuationToken>{}</NextContinuationToken>",
                entries[PAGE - 1]
            );
        }
        format!("<ListBucketResult>{contents}{folders}</ListBucketResult>")
    }
}
