//! A client's tickets: from an existing ticket cache, or from a keytab into a private cache in memory.

use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::library::{Credential, Library, Usage};
use super::options::{Keytab, Options, TicketCache};
use crate::sasl::Failure;
use crate::types::log::warn;

pub(super) struct Tickets {
    library: &'static Library,
    cache: TicketCache,
    is_private: bool,
}

impl Tickets {
    pub(super) fn open(&self) -> Result<Credential, Failure> {
        let store = self.cache.name.as_deref().map(|name| (c"ccache", name));
        self.library.acquire(Usage::Initiate, self.cache.principal.as_deref(), store.as_slice())
    }
}

impl Drop for Tickets {
    fn drop(&mut self) {
        if let Some(name) = self.cache.name.as_ref().filter(|_| self.is_private) {
            self.library.destroy_cache(name);
        }
    }
}

pub(super) struct TicketSource {
    library: &'static Library,
    options: Options,
    uses_cache: AtomicBool,
}

impl TicketSource {
    pub(super) fn new(library: &'static Library, options: Options) -> Self {
        Self { library, options, uses_cache: AtomicBool::new(false) }
    }

    /// Returns tickets and their lifetime. As in Java, the cache is tried before the keytab. Blocks.
    pub(super) fn obtain(&self) -> Result<(Tickets, Duration), Failure> {
        let cached = self.options.cache.as_ref().map(|cache| self.read_cache(cache));
        match (cached, &self.options.keytab) {
            (None | Some(Err(_)), Some(keytab)) => self.log_in(keytab),
            (cached, _) => cached.expect("options have a keytab or a cache"),
        }
    }

    fn read_cache(&self, cache: &TicketCache) -> Result<(Tickets, Duration), Failure> {
        if self.uses_cache.swap(false, Ordering::Relaxed)
            && let Err(error) = renew(cache)
        {
            warn!(error, "cannot renew the Kerberos ticket cache with `kinit -R`");
        }
        let tickets = Tickets { library: self.library, cache: cache.clone(), is_private: false };
        let failed =
            |cause: &str| Failure::denied(format!("no valid Kerberos ticket: {cause}; run kinit"));
        let lifetime = tickets.open().map_err(|cause| failed(&cause.reason))?.lifetime;
        if lifetime.is_zero() {
            return Err(failed("it has expired"));
        }
        self.uses_cache.store(true, Ordering::Relaxed);
        Ok((tickets, lifetime))
    }

    /// Obtains tickets from the keytab into a new in-memory cache, so that a failure leaves the
    /// current tickets usable.
    fn log_in(&self, Keytab { path, principal }: &Keytab) -> Result<(Tickets, Duration), Failure> {
        static CACHES: AtomicU64 = AtomicU64::new(0);
        let name = format!("MEMORY:kontiki-{}", CACHES.fetch_add(1, Ordering::Relaxed));
        let name = CString::new(name).expect("the name has no NUL byte");
        let cache = TicketCache { name: Some(name.clone()), principal: Some(principal.clone()) };
        let tickets = Tickets { library: self.library, cache, is_private: true };
        let store = [(c"client_keytab", path.as_c_str()), (c"ccache", &name)];
        match self.library.acquire(Usage::Initiate, Some(principal), &store) {
            Ok(credential) => Ok((tickets, credential.lifetime)),
            Err(cause) => Err(Failure {
                reason: format!("Kerberos login of {principal} failed: {cause}"),
                ..cause
            }),
        }
    }
}

/// Renews a ticket cache with `kinit -R`. The command is not configurable, so that a properties file
/// cannot run arbitrary commands.
fn renew(cache: &TicketCache) -> Result<(), String> {
    let name = cache.name.as_ref().map(|name| ("KRB5CCNAME", OsStr::from_bytes(name.as_bytes())));
    let output =
        Command::new("kinit").arg("-R").envs(name).output().map_err(|it| it.to_string())?;
    match output.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
    }
}
