//! The server's side of GSSAPI. It needs only its keytab, and never asks the KDC.

use std::sync::Arc;

use super::layers::{WITHOUT_LAYER, is_own_id, parse_choice};
use super::library::{Context, Library};
use super::options::{Keytab, Options, configured_library};
use super::rules::Rules;
use crate::net::BoxFuture;
use crate::sasl::{
    Authenticated, Failure, Mechanism, ServerExchange, ServerMechanism, Settings, Step, Workers,
};

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
/// The maximum token size passed to the C library: twice the largest token that Active Directory
/// issues.
const TOKEN_SIZE_MAX: usize = 128 << 10;

pub(crate) fn server(settings: &Settings) -> Result<Arc<dyn ServerMechanism>, String> {
    let handler = "org.apache.kafka.common.security.authenticator.SaslServerCallbackHandler";
    settings.check_class("sasl.server.callback.handler.class", &[handler])?;
    let rules = Rules::parse(settings.get(RULES).unwrap_or("DEFAULT"))
        .map_err(|reason| settings.problem(RULES, reason))?;
    let Some(keytab) = Options::of(settings)?.keytab else {
        let reason = "a listener needs useKeyTab=true, keyTab and principal";
        return Err(settings.required_jaas()?.problem(reason));
    };
    let library = configured_library()?;
    keytab.check(library, settings)?;
    let default_realm = library.default_realm()?;
    if default_realm.is_none() && rules.are_all_default() {
        return Err(settings.problem(RULES, "DEFAULT needs a default_realm in krb5.conf"));
    }
    Ok(Arc::new(Acceptor { library, keytab, rules, default_realm }))
}

struct Acceptor {
    library: &'static Library,
    keytab: Keytab,
    rules: Rules,
    default_realm: Option<String>,
}

/// The server's state of a GSSAPI exchange after the client's ticket was accepted.
struct Session {
    context: Context,
    principal: String,
    has_offered: bool,
}

impl Acceptor {
    fn step(
        &self,
        session: Option<Session>,
        message: &[u8],
    ) -> Result<(Option<Session>, Step), Failure> {
        let mut session = match session {
            None => {
                let mut context = Context::new(self.keytab.open(self.library)?);
                let (principal, proof) = context.accept(message)?;
                let session = Session { context, principal, has_offered: false };
                if !proof.is_empty() {
                    return Ok((Some(session), Step::Challenge(proof)));
                }
                session
            }
            Some(mut session) if session.has_offered => {
                let login = self.finish(&mut session, message);
                let login = login.map_err(|failure| failure.with_user(&session.principal))?;
                return Ok((None, Step::Done(Vec::new(), login)));
            }
            Some(session) if message.is_empty() => session,
            Some(_) => return Err(Failure::denied("expected an empty GSSAPI message")),
        };
        let offer = session.context.seal(&WITHOUT_LAYER)?;
        Ok((Some(Session { has_offered: true, ..session }), Step::Challenge(offer)))
    }

    fn finish(&self, session: &mut Session, message: &[u8]) -> Result<Authenticated, Failure> {
        let choice = session.context.unseal(message)?;
        let id = parse_choice(&choice).map_err(Failure::denied)?;
        let user = self.rules.apply(&session.principal, self.default_realm.as_deref());
        let user = user.map_err(|reason| Failure::denied(format!("{RULES}: {reason}")))?;
        let service = self.keytab.principal.split(['/', '@']).next().unwrap_or_default();
        if !is_own_id(id, &session.principal, &user, service) {
            return Err(Failure::denied("the authorization id differs from the principal"));
        }
        Ok(Authenticated::new(&user, Mechanism::Gssapi))
    }
}

impl ServerMechanism for Acceptor {
    fn start(self: Arc<Self>, workers: Workers) -> Box<dyn ServerExchange> {
        Box::new(Exchange { acceptor: self, workers, session: None })
    }
}

struct Exchange {
    acceptor: Arc<Acceptor>,
    workers: Workers,
    session: Option<Session>,
}

impl ServerExchange for Exchange {
    fn step<'a>(&'a mut self, message: &'a [u8]) -> BoxFuture<'a, Result<Step, Failure>> {
        Box::pin(async move {
            if message.len() > TOKEN_SIZE_MAX {
                return Err(Failure::denied("the GSSAPI token is larger than 128 KiB"));
            }
            let (acceptor, session, message) =
                (self.acceptor.clone(), self.session.take(), message.to_vec());
            let (session, step) =
                self.workers.run(move || acceptor.step(session, &message)).await??;
            self.session = session;
            Ok(step)
        })
    }
}
