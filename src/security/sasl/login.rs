//! One login on a listener: a mechanism's exchange, with the rules that hold for all mechanisms.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::time::sleep;

use super::authenticator::Attempt;
use super::{Authenticated, Authenticator, Failure, Mechanism, ServerExchange, Step};
use crate::types::time;

/// The maximum number of client messages in one login. No mechanism needs more than four.
const STEPS_MAX: usize = 8;

pub struct Login {
    authenticator: Arc<Authenticator>,
    exchange: Box<dyn ServerExchange>,
    mechanism: Mechanism,
    from: SocketAddr,
    previous: Option<Authenticated>,
    steps_left: usize,
    started: Instant,
}

impl Login {
    pub(super) fn new(
        authenticator: Arc<Authenticator>,
        exchange: Box<dyn ServerExchange>,
        mechanism: Mechanism,
        from: SocketAddr,
    ) -> Self {
        Self {
            authenticator,
            exchange,
            mechanism,
            from,
            previous: None,
            steps_left: STEPS_MAX,
            started: time::now(),
        }
    }

    /// Makes this a re-authentication, which must keep the principal and the kind of credential.
    pub fn renewing(mut self, previous: &Authenticated) -> Self {
        self.previous = Some(previous.clone());
        self
    }

    /// Processes one client message, and records the outcome when the login ends. A failure is returned after the
    /// listener's failure delay, and always has a message for the client.
    pub async fn step(&mut self, message: &[u8]) -> Result<Step, Failure> {
        let (mechanism, is_renewal) = (self.mechanism, self.previous.is_some());
        let attempt = Attempt { from: self.from, mechanism: Some(mechanism), is_renewal };
        let mut result = self.advance(message).await;
        match &mut result {
            Ok(Step::Challenge(_)) => {}
            Ok(Step::Done(_, login)) => self.authenticator.record(attempt, Ok(&*login)),
            Err(failure) => {
                self.authenticator.record(attempt, Err(&*failure));
                let phase = if is_renewal { "re-authentication" } else { "authentication" };
                failure.message.get_or_insert(match failure.is_temporary {
                    true => "credentials cannot be checked now; try again".to_owned(),
                    // Applications match on Kafka's text.
                    false => format!(
                        "Authentication failed during {phase} due to invalid credentials with SASL mechanism {mechanism}"
                    ),
                });
                sleep(self.authenticator.limits().failure_delay).await;
            }
        }
        result
    }

    async fn advance(&mut self, message: &[u8]) -> Result<Step, Failure> {
        // Only a challenge allows another step.
        let steps_left = std::mem::take(&mut self.steps_left);
        if steps_left == 0 {
            return Err(Failure::disclosed("too many SASL messages"));
        }
        if message.len() > self.authenticator.limits().message_size_max {
            return Err(Failure::disclosed("the message is over sasl.server.max.receive.size"));
        }
        if time::now() - self.started > self.authenticator.limits().deadline {
            return Err(Failure::temporary(
                "the login took longer than sasl.server.login.timeout.ms",
            ));
        }
        let step = self.exchange.step(message).await?;
        match (&step, &self.previous) {
            (Step::Challenge(_), _) => self.steps_left = steps_left - 1,
            (Step::Done(_, new), Some(old)) => check_renewal(old, new)?,
            (Step::Done(..), None) => {}
        }
        Ok(step)
    }
}

impl Drop for Login {
    /// Records a failure that the client never acknowledged. Some OAUTHBEARER clients disconnect instead of
    /// acknowledging a rejection.
    fn drop(&mut self) {
        if let Some(failure) = self.exchange.pending_failure() {
            let (mechanism, is_renewal) = (Some(self.mechanism), self.previous.is_some());
            self.authenticator
                .record(Attempt { from: self.from, mechanism, is_renewal }, Err(&failure));
        }
    }
}

fn check_renewal(old: &Authenticated, new: &Authenticated) -> Result<(), Failure> {
    let changed = if old.user != new.user {
        "principals"
    } else if old.mechanism != new.mechanism {
        "mechanisms"
    } else if old.token_id.is_some() != new.token_id.is_some() {
        "between a password and a delegation token"
    } else {
        return Ok(());
    };
    let reason = format!("Cannot change {changed} during re-authentication");
    Err(Failure::denied(&reason).with_message(reason).with_user(&new.user))
}
