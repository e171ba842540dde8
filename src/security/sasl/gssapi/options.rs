//! The options of `Krb5LoginModule`, and the checks that need no KDC.

use std::ffi::CString;
use std::{env, fs};

use super::library::{CONFIG_PROPERTY, CONFIG_VARIABLE, Credential, Library, Usage};
use crate::sasl::{Failure, Settings, java_property};
use crate::types::nearest;

pub(super) const SERVICE_NAME: &str = "sasl.kerberos.service.name";

const HONOURED: [&str; 6] =
    ["useKeyTab", "keyTab", "principal", "useTicketCache", "ticketCache", "serviceName"];
/// `Krb5LoginModule` options that are accepted and ignored. They concern a JVM's own state and prompts, or
/// request ticket renewal, which always happens.
const WITHOUT_EFFECT: [&str; 12] = [
    "storeKey",
    "doNotPrompt",
    "refreshKrb5Config",
    "isInitiator",
    "debug",
    "client",
    "renewTGT",
    "renewTicket",
    "useFirstPass",
    "tryFirstPass",
    "storePass",
    "clearPass",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keytab {
    pub(super) path: CString,
    pub(super) principal: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TicketCache {
    /// The name of the ticket cache. `None` selects the user's default cache.
    pub(super) name: Option<CString>,
    pub(super) principal: Option<String>,
}

/// The parsed Kerberos login options. At least one of `keytab` and `cache` is set.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) keytab: Option<Keytab>,
    pub(super) cache: Option<TicketCache>,
    pub(super) service: Option<String>,
}

impl Options {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let service = settings.get(SERVICE_NAME);
        if settings.listener().is_none() && settings.jaas()?.is_none() {
            return Self::of_librdkafka(settings);
        }
        let entry = settings.required_jaas()?;
        let known = || HONOURED.into_iter().chain(WITHOUT_EFFECT);
        if let Some((name, _)) = entry.options().find(|it| known().all(|known| known != it.0)) {
            let advice = nearest(name, known()).map(|meant| format!("did you mean {meant}?"));
            let advice = advice.as_deref().unwrap_or("see docs/kerberos.md");
            return Err(entry.problem(format!("option {name} is not supported; {advice}")));
        }
        if service.zip(entry.get("serviceName")).is_some_and(|(one, other)| one != other) {
            return Err(entry.problem(format!("serviceName differs from {SERVICE_NAME}")));
        }
        let principal = entry.get("principal").map(str::to_owned);
        let file =
            |option| entry.get(option).map(file_name).transpose().map_err(|it| entry.problem(it));
        let keytab = match (entry.is_true("useKeyTab"), file("keyTab")?, principal.clone()) {
            (false, ..) => None,
            (true, Some(path), Some(principal)) => Some(Keytab { path, principal }),
            (true, ..) => return Err(entry.problem("useKeyTab=true needs keyTab and principal")),
        };
        let cache = match (entry.is_true("useTicketCache"), file("ticketCache")?) {
            (true, name) => Some(TicketCache { name, principal }),
            (false, Some(_)) => return Err(entry.problem("ticketCache needs useTicketCache=true")),
            (false, None) => None,
        };
        if keytab.is_none() && cache.is_none() {
            return Err(entry.problem("set useKeyTab=true or useTicketCache=true"));
        }
        Ok(Self { keytab, cache, service: service.or(entry.get("serviceName")).map(str::to_owned) })
    }

    fn of_librdkafka(settings: &Settings) -> Result<Self, String> {
        const KEYTAB: &str = "sasl.kerberos.keytab";
        let service = settings.get(SERVICE_NAME).map(str::to_owned);
        let principal = settings.get("sasl.kerberos.principal").map(str::to_owned);
        let Some(path) = settings.get(KEYTAB) else {
            return Ok(Self {
                keytab: None,
                cache: Some(TicketCache { name: None, principal }),
                service,
            });
        };
        let path = file_name(path).map_err(|reason| settings.problem(KEYTAB, reason))?;
        let principal =
            principal.ok_or_else(|| settings.problem(KEYTAB, "needs sasl.kerberos.principal"))?;
        Ok(Self { keytab: Some(Keytab { path, principal }), cache: None, service })
    }
}

/// Converts a path to a C string, removing the `file:` URL prefix that Java also accepts.
fn file_name(text: &str) -> Result<CString, &'static str> {
    CString::new(text.strip_prefix("file:").unwrap_or(text))
        .map_err(|_| "a path contains a NUL byte")
}

impl Keytab {
    /// Acquires the server's credential from the keytab. The file is read on each call, so a replaced keytab
    /// takes effect at the next login.
    pub(super) fn open(&self, library: &'static Library) -> Result<Credential, Failure> {
        let Self { path, principal } = self;
        library.acquire(Usage::Accept, Some(principal), &[(c"keytab", path)]).map_err(|cause| {
            Failure::temporary(format!(
                "cannot read the key of {principal} from keyTab {path:?}: {cause}; `klist -k` lists a keytab"
            ))
        })
    }

    pub(super) fn check(
        &self,
        library: &'static Library,
        settings: &Settings,
    ) -> Result<(), String> {
        match (self.open(library), settings.jaas()?) {
            (Ok(_), _) => Ok(()),
            (Err(failure), Some(entry)) => Err(entry.problem(failure.reason)),
            (Err(failure), None) => Err(settings.problem("sasl.kerberos.keytab", failure.reason)),
        }
    }
}

/// Loads the system's GSSAPI (Kerberos) library, and checks that it reads the intended krb5.conf.
pub(super) fn configured_library() -> Result<&'static Library, String> {
    for property in ["java.security.krb5.realm", "java.security.krb5.kdc"] {
        if java_property(property).is_some() {
            return Err(format!(
                "-D{property} is not supported; set the realm and KDC in krb5.conf"
            ));
        }
    }
    if let Some(path) = java_property(CONFIG_PROPERTY) {
        let problem = |reason: String| format!("-D{CONFIG_PROPERTY}={path}: {reason}");
        fs::File::open(&path).map_err(|error| problem(error.to_string()))?;
        if env::var(CONFIG_VARIABLE).as_ref() != Ok(&path) {
            return Err(problem(format!("also set the variable {CONFIG_VARIABLE} to this path")));
        }
    }
    let library = Library::get()?;
    library.default_realm().map(|_| library)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::Mechanism;

    fn parse(options: &str) -> Result<Options, String> {
        let entry = format!("com.sun.security.auth.module.Krb5LoginModule required {options};");
        let set = [("sasl.jaas.config".to_owned(), entry), (SERVICE_NAME.into(), "kafka".into())];
        Options::of(&Settings::of_client(&set.into(), Mechanism::Gssapi))
    }

    #[test]
    fn options_choose_a_keytab_or_a_ticket_cache() {
        let options =
            parse(r#"useKeyTab=true storeKey=true keyTab="file:/k" principal="a@A""#).unwrap();
        assert_eq!(options.keytab, Some(Keytab { path: c"/k".into(), principal: "a@A".into() }));
        assert_eq!(options.cache, None);
        let options = parse("useTicketCache=true renewTicket=true serviceName=kafka").unwrap();
        assert_eq!(options.cache, Some(TicketCache { name: None, principal: None }));
    }

    #[test]
    fn mistakes_are_named() {
        for (options, advice) in [
            ("useKeyTab=true keytab=k", "did you mean keyTab?"),
            ("useKeyTab=true keyTab=k", "needs keyTab and principal"),
            ("keyTab=k principal=a", "set useKeyTab=true"),
            ("ticketCache=c", "needs useTicketCache=true"),
            ("useTicketCache=true serviceName=other", SERVICE_NAME),
        ] {
            assert!(parse(options).unwrap_err().contains(advice), "{options}");
        }
    }
}
