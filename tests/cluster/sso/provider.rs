//! A mock OpenID Connect provider on loopback. It checks the client, PKCE and the single use of a code, as real ones do.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as URL_SAFE};
use parking_lot::{Mutex, MutexGuard};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

pub(super) const CLIENT_ID: &str = "console";
/// It has characters that the client must encode.
pub(super) const CLIENT_SECRET: &str = "pl4nted:+/%";

type Form = HashMap<String, String>;

#[derive(Default)]
pub(super) struct State {
    /// Answers every request with 503.
    pub(super) is_down: bool,
    pub(super) refuses_client: bool,
    /// The seeds of the key that the provider publishes, and of the one that it signs with.
    pub(super) published_key: u8,
    pub(super) signing_key: u8,
    /// The signature of every token that was issued.
    pub(super) signatures: Vec<String>,
    /// For each unused code, the query of its authorization request and the claims of its ID token.
    codes: HashMap<String, (Form, Value)>,
    code_count: usize,
    is_stopped: bool,
}

pub(crate) struct Provider {
    pub(crate) issuer: String,
    state: Arc<Mutex<State>>,
}

impl Provider {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let issuer = format!("http://{}", listener.local_addr().expect("an address"));
        let provider = Self { issuer: issuer.clone(), state: Arc::default() };
        let state = provider.state.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !state.lock().is_stopped) {
                // A node may be killed in the middle of a request.
                let _ = serve(&socket, &issuer, &state);
            }
        });
        provider
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// An access token. The first word of `scope` is its subject, and the others are its groups.
    pub(crate) fn access_token(&self, scope: &str) -> String {
        self.state().access_token(&self.issuer, scope)
    }

    /// Lets a user log in at `url`, and returns the code and the state. `claims` add to the usual ones, or replace them.
    pub(super) fn authorize(&self, url: &str, claims: &Value) -> (String, String) {
        let query =
            url.strip_prefix(&format!("{}/auth?", self.issuer)).expect("the provider's URL");
        let query = form(query.as_bytes());
        for (name, value) in
            [("response_type", "code"), ("client_id", CLIENT_ID), ("code_challenge_method", "S256")]
        {
            assert_eq!(query[name], value);
        }
        assert!(query["scope"].split(' ').any(|it| it == "openid"), "{url}");
        let mut all = usual_claims(&self.issuer, CLIENT_ID);
        all["nonce"] = query["nonce"].as_str().into();
        all.as_object_mut()
            .expect("an object")
            .extend(claims.as_object().expect("an object").clone());
        let (mut state, returned) = (self.state(), query["state"].clone());
        state.code_count += 1;
        let code = format!("pl4nted-code-{}", state.code_count);
        state.codes.insert(code.clone(), (query, all));
        (code, returned)
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        let _ = TcpStream::connect(&self.issuer["http://".len()..]);
    }
}

pub(super) fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs()
}

fn usual_claims(issuer: &str, audience: &str) -> Value {
    json!({ "iss": issuer, "aud": audience, "sub": "alice", "iat": now_s(), "exp": now_s() + 300 })
}

fn form(bytes: &[u8]) -> Form {
    form_urlencoded::parse(bytes).into_owned().collect()
}

fn key_pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("a seed")
}

fn serve(mut socket: &TcpStream, issuer: &str, state: &Mutex<State>) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(socket), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let header = |name: &str| {
        let mut fields = head.lines().filter_map(|line| line.split_once(": "));
        fields.find(|it| it.0.eq_ignore_ascii_case(name)).map_or("", |it| it.1)
    };
    let mut body = vec![0; header("content-length").parse().unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let path = head.split(' ').nth(1).unwrap_or_default();
    let (status, body) = state.lock().answer(issuer, path, header("authorization"), &form(&body));
    let body = body.to_string();
    write!(
        socket,
        "HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

impl State {
    fn answer(&mut self, issuer: &str, path: &str, login: &str, form: &Form) -> (u16, Value) {
        let found = match path {
            _ if self.is_down => return (503, Value::Null),
            "/.well-known/openid-configuration" => json!({
                "issuer": issuer,
                "authorization_endpoint": format!("{issuer}/auth"),
                "token_endpoint": format!("{issuer}/token"),
                "jwks_uri": format!("{issuer}/keys"),
                "end_session_endpoint": format!("{issuer}/logout"),
                "authorization_response_iss_parameter_supported": true,
            }),
            "/keys" => {
                let x = URL_SAFE.encode(key_pair(self.published_key).public_key());
                let id = self.published_key.to_string();
                json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "kid": id, "x": x }] })
            }
            "/token" if form["grant_type"] == "client_credentials" => {
                json!({ "access_token": self.access_token(issuer, &form["scope"]) })
            }
            "/token" => return self.redeem(login, form),
            _ => return (404, Value::Null),
        };
        (200, found)
    }

    fn access_token(&mut self, issuer: &str, scope: &str) -> String {
        let (mut claims, mut words) = (usual_claims(issuer, "kafka"), scope.split(' '));
        (claims["sub"], claims["groups"]) = (words.next().into(), words.collect());
        claims["exp"] = (now_s() + 3600).into();
        self.sign("at+jwt", &claims)
    }

    fn redeem(&mut self, login: &str, form: &Form) -> (u16, Value) {
        let expected = format!("Basic {}", BASE64_STANDARD.encode("console:pl4nted%3A%2B%2F%25"));
        if self.refuses_client || login != expected {
            return (401, json!({ "error": "invalid_client", "error_description": CLIENT_SECRET }));
        }
        let challenge = URL_SAFE.encode(digest(&SHA256, form["code_verifier"].as_bytes()));
        let fits = |(query, _): &(Form, Value)| {
            query["code_challenge"] == challenge && query["redirect_uri"] == form["redirect_uri"]
        };
        match self.codes.remove(&form["code"]).filter(fits) {
            Some((_, claims)) => (
                200,
                json!({ "id_token": self.sign("JWT", &claims), "access_token": "pl4nted-access" }),
            ),
            None => (400, json!({ "error": "invalid_grant", "error_description": form["code"] })),
        }
    }

    fn sign(&mut self, kind: &str, claims: &Value) -> String {
        let header = json!({ "alg": "Ed25519", "typ": kind, "kid": self.signing_key.to_string() });
        let signed = [&header, claims].map(|it| URL_SAFE.encode(it.to_string())).join(".");
        let signature = URL_SAFE.encode(key_pair(self.signing_key).sign(signed.as_bytes()));
        self.signatures.push(signature.clone());
        format!("{signed}.{signature}")
    }
}
