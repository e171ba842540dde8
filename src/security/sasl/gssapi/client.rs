//! The client's side of GSSAPI. It always requires the server to prove its identity.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::layers::{WITHOUT_LAYER, check_offer};
use super::library::Context;
use super::options::{Options, SERVICE_NAME, configured_library};
use super::tickets::{TicketSource, Tickets};
use crate::net::BoxFuture;
use crate::sasl::renewal::{Renewal, Schedule, fraction, millis, retry_backoff};
use crate::sasl::{ClientExchange, ClientMechanism, Failure, Settings, Workers};
use crate::types::log::debug;

const RECENT_TARGETS_MAX: usize = 256;

pub(crate) fn client(settings: &Settings) -> Result<Arc<dyn ClientMechanism>, String> {
    for (key, class) in [
        ("sasl.login.class", "kerberos.KerberosLogin"),
        ("sasl.client.callback.handler.class", "kerberos.KerberosClientCallbackHandler"),
        (
            "sasl.login.callback.handler.class",
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
        ),
    ] {
        settings.check_class(key, &[&format!("org.apache.kafka.common.security.{class}")])?;
    }
    let options = Options::of(settings)?;
    let service = options.service.clone().ok_or_else(|| {
        settings
            .problem(SERVICE_NAME, "must be set for GSSAPI, which is the default SASL mechanism")
    })?;
    let schedule = Schedule {
        factor: fraction(settings, "sasl.kerberos.ticket.renew.window.factor", 0.8)?,
        jitter: fraction(settings, "sasl.kerberos.ticket.renew.jitter", 0.05)?,
        period_min: millis(settings, "sasl.kerberos.min.time.before.relogin", 60_000)?,
        buffer: Duration::from_secs(2),
    };
    let library = configured_library()?;
    if let Some(keytab) = &options.keytab {
        keytab.check(library, settings)?;
    }
    let source = TicketSource::new(library, options);
    let recent_targets = Arc::<Mutex<VecDeque<String>>>::default();
    let targets = recent_targets.clone();
    let obtain = move || {
        let (tickets, lifetime) = source.obtain()?;
        let targets = targets.lock().clone();
        fetch_service_tickets(&tickets, &targets);
        Ok(schedule.lease(tickets, lifetime))
    };
    let tickets = Renewal::new("Kerberos ticket", retry_backoff(settings, "sasl.login")?, obtain);
    Ok(Arc::new(Initiator { service, tickets, recent_targets, relogin_min: schedule.period_min }))
}

/// Prefetches service tickets for `targets` into the empty cache that a renewal creates, so that a failover can
/// open connections while the KDC is down.
fn fetch_service_tickets(tickets: &Tickets, targets: &VecDeque<String>) {
    for target in targets {
        let fetched = tickets.open().and_then(|it| Context::new(it).initiate(target, &[]));
        if let Err(error) = fetched {
            debug!(%target, %error, "cannot prefetch a Kerberos service ticket");
            // Each further attempt would wait for the KDC again.
            if error.is_temporary {
                return;
            }
        }
    }
}

struct Initiator {
    service: String,
    tickets: Arc<Renewal<Tickets>>,
    /// The services that recently accepted a ticket, most recent last.
    recent_targets: Arc<Mutex<VecDeque<String>>>,
    relogin_min: Duration,
}

impl Initiator {
    fn remember(&self, target: &str) {
        let mut targets = self.recent_targets.lock();
        targets.retain(|other| other != target);
        if targets.len() == RECENT_TARGETS_MAX {
            targets.pop_front();
        }
        targets.push_back(target.to_owned());
    }
}

impl ClientMechanism for Initiator {
    fn start(self: Arc<Self>, host: &str, workers: Workers) -> Box<dyn ClientExchange> {
        let target = format!("{}@{host}", self.service);
        Box::new(Exchange { initiator: self, workers, target, state: State::Initial })
    }
}

struct Exchange {
    initiator: Arc<Initiator>,
    workers: Workers,
    target: String,
    state: State,
}

enum State {
    Initial,
    TicketSent(Context),
    Established(Context),
    ChoiceSent,
    Failed,
}

type Transition = Result<(State, Vec<u8>), Failure>;

impl Exchange {
    async fn answer(&mut self, challenge: Vec<u8>) -> Result<Option<Vec<u8>>, Failure> {
        let (target, workers) = (self.target.clone(), self.workers.clone());
        let transition = match std::mem::replace(&mut self.state, State::Failed) {
            State::Initial => {
                let tickets = self.initiator.tickets.get().await?;
                workers.run(move || initiate(Context::new(tickets.open()?), &target, &[])).await?
            }
            State::TicketSent(context) => {
                workers.run(move || initiate(context, &target, &challenge)).await?
            }
            State::Established(context) => {
                self.initiator.remember(&target);
                workers.run(move || choose(context, &challenge)).await?
            }
            State::ChoiceSent => {
                self.state = State::ChoiceSent;
                return Ok(None);
            }
            State::Failed => Err(Failure::denied("the exchange has already failed")),
        };
        let (state, message) = transition.map_err(|cause| {
            let service = self.target.replace('@', "/");
            Failure {
                reason: format!("Kerberos authentication to {service} failed: {cause}"),
                ..cause
            }
        })?;
        self.state = state;
        Ok(Some(message))
    }
}

fn initiate(mut context: Context, target: &str, challenge: &[u8]) -> Transition {
    let (is_complete, token) = context.initiate(target, challenge)?;
    Ok((if is_complete { State::Established(context) } else { State::TicketSent(context) }, token))
}

fn choose(mut context: Context, offer: &[u8]) -> Transition {
    check_offer(&context.unseal(offer)?).map_err(Failure::denied)?;
    Ok((State::ChoiceSent, context.seal(&WITHOUT_LAYER)?))
}

impl ClientExchange for Exchange {
    fn step<'a>(
        &'a mut self,
        challenge: &'a [u8],
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(self.answer(challenge.to_vec()))
    }
}

impl Drop for Exchange {
    /// Renews the tickets early if the exchange failed. After the server's key changes, a cached ticket would
    /// otherwise be rejected until it expires.
    fn drop(&mut self) {
        if matches!(self.state, State::TicketSent(_) | State::Failed) {
            self.initiator.tickets.renew_early(self.initiator.relogin_min);
        }
    }
}
