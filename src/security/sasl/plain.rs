//! The PLAIN mechanism (RFC 4616). Users are the `user_NAME` options of the listener's JAAS entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::digest::{Digest, SHA256, digest};
use subtle::ConstantTimeEq;

use super::client::Password;
use super::{
    Authenticated, ClientExchange, ClientMechanism, Failure, JaasEntry, Mechanism, ServerExchange,
    ServerMechanism, Step, Workers,
};
use crate::net::BoxFuture;
use crate::types::settings::check_resolved;

/// The server side of PLAIN: password digests by user. Comparing digests keeps timing from
/// revealing a password's length.
pub(super) struct PlainServer(BTreeMap<String, Digest>);

impl PlainServer {
    pub(super) fn new(entry: &JaasEntry) -> Result<Self, String> {
        let mut users = BTreeMap::new();
        for (option, password) in entry.options() {
            let Some(user) = option.strip_prefix("user_") else { continue };
            if user.is_empty() || password.is_empty() {
                return Err(
                    entry.problem(format!("option {option:?} has an empty name or password"))
                );
            }
            check_resolved(password)
                .map_err(|reason| entry.problem(format!("option {option:?} {reason}")))?;
            users.insert(user.to_owned(), digest(&SHA256, password.as_bytes()));
        }
        if users.is_empty() {
            return Err(entry.problem("PLAIN has no users; add user_NAME=\"PASSWORD\" for each"));
        }
        Ok(Self(users))
    }

    pub(super) fn verify(&self, user: &str, password: &str) -> Result<Authenticated, Failure> {
        let given = digest(&SHA256, password.as_bytes());
        let reason = match self.0.get(user) {
            Some(known) if bool::from(known.as_ref().ct_eq(given.as_ref())) => {
                return Ok(Authenticated::new(user, Mechanism::Plain));
            }
            Some(_) => "wrong password",
            None => "unknown user",
        };
        // Applications match on Kafka's text.
        let message = "Authentication failed: Invalid username or password";
        Err(Failure::denied(reason).with_user(user).with_message(message))
    }
}

impl ServerMechanism for PlainServer {
    fn start(self: Arc<Self>, _: Workers) -> Box<dyn ServerExchange> {
        Box::new(self)
    }
}

impl ServerExchange for Arc<PlainServer> {
    fn step<'a>(&'a mut self, message: &'a [u8]) -> BoxFuture<'a, Result<Step, Failure>> {
        Box::pin(async move {
            let (user, password) = parse(message).map_err(Failure::disclosed)?;
            Ok(Step::Done(Vec::new(), self.verify(user, password)?))
        })
    }
}

/// Parses a PLAIN message into the user name and the password.
fn parse(message: &[u8]) -> Result<(&str, &str), &'static str> {
    let text = str::from_utf8(message).map_err(|_| "the PLAIN message is not UTF-8")?;
    match text.splitn(4, '\0').collect::<Vec<_>>()[..] {
        [_, "", _] => Err("username not specified"),
        [_, _, ""] => Err("password not specified"),
        [acts_as, user, password] if acts_as.is_empty() || acts_as == user => Ok((user, password)),
        [_, _, _] => Err("the authorization id differs from the user name"),
        _ => Err("the PLAIN message does not have three fields"),
    }
}

pub(super) struct PlainClient(pub(super) Password);

impl ClientMechanism for PlainClient {
    fn start(self: Arc<Self>, _: &str, _: Workers) -> Box<dyn ClientExchange> {
        Box::new(OneMessage(Some(format!("\0{}\0{}", self.0.user, self.0.secret).into_bytes())))
    }
}

struct OneMessage(Option<Vec<u8>>);

impl ClientExchange for OneMessage {
    fn step<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(async move { Ok(self.0.take()) })
    }
}

/// Fuzz target: checks that a PLAIN message that parses contains nothing but its user name and
/// password.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    if let Ok((user, password)) = parse(data) {
        let forms = ["", user].map(|acts_as| format!("{acts_as}\0{user}\0{password}"));
        assert!(forms.iter().any(|form| form.as_bytes() == data));
    }
}
