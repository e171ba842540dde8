//! The server's side of SCRAM, for stored users, delegation tokens and the node's own user.
//!
//! Invariant: an unknown user gets a challenge like any other, and fails at the same step as a wrong password.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;

use super::hash_of;
use super::keys::{KeyCache, client_proof, derive_salt, is_valid_proof, nonce, server_signature};
use super::messages::{ClientFinal, ClientFirst, NO_BINDING};
use crate::metadata::security::ScramCredential;
use crate::net::BoxFuture;
use crate::sasl::credentials::{Decoy, NoCredentials};
use crate::sasl::{
    Authenticated, Failure, Mechanism, ServerExchange, ServerMechanism, Shared, Step, Workers,
};
use crate::types::{random, time};

pub(crate) struct ScramServer {
    mechanism: Mechanism,
    shared: Shared,
    /// The passwords of the node's own users, by user name. They work without metadata, which nodes cannot get
    /// until they have logged in to each other.
    pub(in crate::sasl) own: Mutex<BTreeMap<Arc<str>, Arc<str>>>,
    /// The fake challenge parameters for unknown users, used until metadata is available.
    decoy: Decoy,
    keys: KeyCache,
}

/// The credentials that a client's SCRAM proof is checked against. For an unknown user, both `stored` and
/// `password` are `None`.
struct Account {
    name: String,
    identity: Authenticated,
    salt: Vec<u8>,
    iterations: u32,
    stored: Option<ScramCredential>,
    password: Option<Arc<str>>,
}

impl ScramServer {
    pub(crate) fn new(mechanism: Mechanism, shared: Shared) -> Self {
        let decoy =
            Decoy { seed: random::uuid().0, iterations: ScramCredential::DEFAULT_ITERATIONS };
        Self { mechanism, shared, own: Mutex::default(), decoy, keys: KeyCache::default() }
    }

    /// Checks a cleartext password against the user's SCRAM credential. An unknown user takes as
    /// much hashing work as a known one.
    pub(crate) async fn verify(
        &self,
        user: &str,
        password: &str,
        workers: &Workers,
    ) -> Result<Authenticated, Failure> {
        let account = self.account(user, false).await?;
        let (mechanism, password) = (hash_of(self.mechanism), password.to_owned());
        let (salt, iterations) = (account.salt.clone(), account.iterations);
        let salted =
            workers.run(move || mechanism.salt_password(password.as_bytes(), &salt, iterations));
        let proof = client_proof(mechanism, salted.await?.expose(), "");
        Ok(self.check_proof(&account, "", &proof, workers).await?.1)
    }

    async fn account(&self, name: &str, is_token: bool) -> Result<Account, Failure> {
        let own = self.own.lock().get(name).filter(|_| !is_token).cloned();
        let source = match own {
            Some(_) => self.shared.credentials().unwrap_or_else(|| Arc::new(NoCredentials)),
            None => self.shared.wait_for_credentials().await?,
        };
        let mechanism = hash_of(self.mechanism);
        let mut identity = Authenticated::new(name, self.mechanism);
        let (stored, password) = if is_token {
            identity.token_id = Some(name.into());
            let token = source.token(name);
            if let Some(token) = &token {
                identity.user = token.owner.as_str().into();
                identity.expires_ms = Some(token.expires_ms);
            }
            (None, token.map(|token| token.password.into()))
        } else {
            (source.scram(name, mechanism), own)
        };
        let Decoy { seed, iterations } =
            source.decoy(mechanism).unwrap_or_else(|| self.decoy.clone());
        // If both kinds of login had one decoy, different salts would show that a user exists.
        let salt = derive_salt(mechanism, &seed, &format!("{is_token},{name}")).into_bytes();
        let (salt, iterations) = stored
            .as_ref()
            .map_or((salt, iterations), |it| (it.salt.expose().to_vec(), it.iterations));
        Ok(Account { name: name.to_owned(), identity, salt, iterations, stored, password })
    }

    /// Verifies the client's proof, and returns the server signature and the client's identity.
    async fn check_proof(
        &self,
        account: &Account,
        transcript: &str,
        proof: &[u8],
        workers: &Workers,
    ) -> Result<(Vec<u8>, Authenticated), Failure> {
        let (mechanism, Account { salt, iterations, identity, .. }) =
            (hash_of(self.mechanism), account);
        let mut valid = Vec::from_iter(account.stored.clone());
        if let Some(password) = &account.password {
            let salted =
                self.keys.salted(workers, mechanism, password, (salt, *iterations)).await?;
            valid.push(ScramCredential::from_salted_password(
                mechanism,
                &salted,
                salt,
                *iterations,
            ));
        }
        let is_expired = identity.expires_ms.is_some_and(|at| at <= time::wall_ms());
        // From the end: the node's own password may be stored too.
        let reason =
            match valid.iter().rposition(|it| is_valid_proof(mechanism, it, transcript, proof)) {
                Some(_) if is_expired => "the delegation token has expired",
                Some(at) => {
                    let is_stored_user = at == 0 && account.stored.is_some();
                    let identity = Authenticated { is_stored_user, ..identity.clone() };
                    return Ok((server_signature(mechanism, &valid[at], transcript), identity));
                }
                None if !valid.is_empty() => "wrong password",
                None if identity.token_id.is_some() => "unknown delegation token",
                None => "the user has no credential for this mechanism; see `kontiki user list`",
            };
        Err(Failure::denied(reason))
    }
}

impl ServerMechanism for ScramServer {
    fn start(self: Arc<Self>, workers: Workers) -> Box<dyn ServerExchange> {
        Box::new(Exchange { server: self, workers, challenged: None })
    }
}

struct Exchange {
    server: Arc<ScramServer>,
    workers: Workers,
    challenged: Option<Challenged>,
}

struct Challenged {
    account: Account,
    binding: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    transcript: String,
}

impl Exchange {
    async fn challenge(&mut self, message: &[u8]) -> Result<Step, Failure> {
        let first = ClientFirst::parse(message).ok_or_else(malformed)?;
        let account = match &first.authorization_id {
            Some(id) if *id != first.user => {
                Err(Failure::disclosed("the authorization id differs from the user name"))
            }
            _ => self.server.account(&first.user, first.is_token).await,
        };
        let account = account.map_err(|failure| failure.with_user(&first.user))?;
        let nonce = format!("{}{}", first.nonce, nonce());
        let challenge =
            format!("r={nonce},s={},i={}", STANDARD.encode(&account.salt), account.iterations);
        self.challenged = Some(Challenged {
            account,
            binding: STANDARD.encode(first.header),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{challenge}", first.bare),
        });
        Ok(Step::Challenge(challenge.into_bytes()))
    }

    async fn finish(&self, sent: &Challenged, message: &[u8]) -> Result<Step, Failure> {
        let last = ClientFinal::parse(message).ok_or_else(malformed)?;
        // librdkafka before 2.6.1 repeats its own nonce in front.
        let prefix = last.nonce.strip_suffix(&sent.nonce);
        if !prefix.is_some_and(|prefix| prefix.is_empty() || prefix == sent.client_nonce) {
            return Err(Failure::denied("the nonce differs from that of the challenge"));
        }
        // Kafka's clients may leave the authorization id out here.
        if last.binding != sent.binding && last.binding != NO_BINDING {
            return Err(Failure::denied("the channel binding differs from the first message"));
        }
        let transcript = format!("{},{}", sent.transcript, last.without_proof);
        let checked =
            self.server.check_proof(&sent.account, &transcript, &last.proof, &self.workers);
        let (signature, identity) = checked.await?;
        let reply = format!("v={}", STANDARD.encode(signature));
        Ok(Step::Done(reply.into_bytes(), identity))
    }
}

impl ServerExchange for Exchange {
    fn step<'a>(&'a mut self, message: &'a [u8]) -> BoxFuture<'a, Result<Step, Failure>> {
        Box::pin(async move {
            let Some(sent) = self.challenged.take() else { return self.challenge(message).await };
            self.finish(&sent, message)
                .await
                .map_err(|failure| failure.with_user(&sent.account.name))
        })
    }
}

fn malformed() -> Failure {
    Failure::denied("malformed SCRAM message")
}
