//! The client's side of SCRAM. It succeeds only if the server proves that it has the user's credential.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::hash_of;
use super::keys::{KeyCache, client_proof, nonce, server_signature};
use super::messages::{NO_BINDING, ServerFirst, escape, parse_server_final};
use crate::metadata::security::{ScramCredential, ScramMechanism};
use crate::net::BoxFuture;
use crate::sasl::client::Password;
use crate::sasl::{ClientExchange, ClientMechanism, Failure, Mechanism, Workers};

const ITERATIONS_MIN: u32 = *ScramCredential::ITERATIONS.start();
/// The highest iteration count that the client accepts, which limits the work a server can demand.
/// Kafka stores at most 16384.
const ITERATIONS_MAX: u32 = 1 << 20;

pub(crate) struct ScramClient {
    mechanism: ScramMechanism,
    password: Password,
    keys: KeyCache,
}

impl ScramClient {
    pub(in crate::sasl) fn new(mechanism: Mechanism, password: Password) -> Self {
        Self { mechanism: hash_of(mechanism), password, keys: KeyCache::default() }
    }
}

impl ClientMechanism for ScramClient {
    fn start(self: Arc<Self>, _: &str, workers: Workers) -> Box<dyn ClientExchange> {
        Box::new(Exchange { client: self, workers, nonce: nonce(), state: State::New })
    }
}

struct Exchange {
    client: Arc<ScramClient>,
    workers: Workers,
    nonce: String,
    state: State,
}

enum State {
    New,
    SentFirst,
    SentProof { server_signature: Vec<u8> },
}

impl Exchange {
    fn first_without_header(&self) -> String {
        let password = &self.client.password;
        let extension = if password.is_token { ",tokenauth=true" } else { "" };
        format!("n={},r={}{extension}", escape(&password.user), self.nonce)
    }

    async fn prove(&mut self, challenge: &[u8]) -> Result<String, Failure> {
        let ServerFirst { text, nonce, salt, iterations } = ServerFirst::parse(challenge)
            .ok_or_else(|| Failure::denied("the server's SCRAM challenge is malformed"))?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(Failure::denied("the server's SCRAM nonce does not extend the client's"));
        }
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err(Failure::denied(format!(
                "the server asks for {iterations} SCRAM iterations; expected {ITERATIONS_MIN} to {ITERATIONS_MAX}"
            )));
        }
        let ScramClient { mechanism, ref password, ref keys } = *self.client;
        let salted =
            keys.salted(&self.workers, mechanism, &password.secret, (&salt, iterations)).await?;
        let last = format!("c={NO_BINDING},r={nonce}");
        let transcript = format!("{},{text},{last}", self.first_without_header());
        let credential =
            ScramCredential::from_salted_password(mechanism, &salted, &salt, iterations);
        self.state = State::SentProof {
            server_signature: server_signature(mechanism, &credential, &transcript),
        };
        Ok(format!("{last},p={}", STANDARD.encode(client_proof(mechanism, &salted, &transcript))))
    }
}

impl ClientExchange for Exchange {
    fn step<'a>(
        &'a mut self,
        challenge: &'a [u8],
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(async move {
            match &self.state {
                State::New => {
                    self.state = State::SentFirst;
                    Ok(Some(format!("n,,{}", self.first_without_header()).into_bytes()))
                }
                State::SentFirst => Ok(Some(self.prove(challenge).await?.into_bytes())),
                State::SentProof { server_signature } => match parse_server_final(challenge) {
                    Some(signature) if bool::from(signature.ct_eq(server_signature)) => Ok(None),
                    _ => Err(Failure::denied("the server's SCRAM signature is invalid")),
                },
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    async fn started() -> Exchange {
        let password = Password { user: "user".into(), secret: "pencil".into(), is_token: false };
        let client = Arc::new(ScramClient::new(Mechanism::ScramSha256, password));
        let nonce = NONCE[..20].to_owned();
        let mut exchange = Exchange { client, workers: Workers::new(), nonce, state: State::New };
        assert_eq!(exchange.step(b"").await.unwrap().unwrap(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        exchange
    }

    #[tokio::test]
    async fn the_example_of_rfc_7677_and_no_other_signature_is_accepted() {
        let mut exchange = started().await;
        let challenge = format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let proof = format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(exchange.step(challenge.as_bytes()).await, Ok(Some(proof.into_bytes())));
        let signature = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        for wrong in ["", "v=", "e=other-error", &signature[..6], &signature.replace('6', "7")] {
            assert!(exchange.step(wrong.as_bytes()).await.is_err(), "{wrong}");
        }
        assert_eq!(exchange.step(signature.as_bytes()).await, Ok(None));
    }

    #[tokio::test]
    async fn weak_or_foreign_challenges_get_no_proof() {
        for (nonce, iterations) in
            [(NONCE, 1), (NONCE, u32::MAX), (&NONCE[..20], 4096), ("x", 4096)]
        {
            let challenge = format!("r={nonce},s=c2FsdA==,i={iterations}");
            assert!(started().await.step(challenge.as_bytes()).await.is_err(), "{challenge}");
        }
    }
}
