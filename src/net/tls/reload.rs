//! Loads key stores and trust stores again when their files change.
//!
//! Contents are compared, not timestamps, so renames and Kubernetes' symbolic links work. Open connections are not affected.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use x509_parser::prelude::GeneralName;

use super::certificate::{alternative_names, describe_name, distinguished_name, parse};
use super::context::Context;
use super::expiry::ExpiryWatch;
use super::settings::{ALLOW_DN_CHANGES, ALLOW_SAN_CHANGES, Settings, Usage};
use super::stores::{self, Fingerprint};
use super::{Tls, Wanted};
use crate::types::log::{info, warn};
use crate::types::time;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a thread that reloads the store files of `listeners` when they change. The thread ends when all of
/// `listeners` are dropped.
pub fn watch_stores<'a>(listeners: impl Iterator<Item = &'a Arc<Tls>>) -> io::Result<()> {
    let mut listeners: Vec<_> = listeners.collect();
    listeners.sort_by_key(|tls| tls.settings.usage != Usage::Both);
    let mut watched: Vec<(Weak<Tls>, Watch)> =
        listeners.into_iter().map(|tls| (Arc::downgrade(tls), Watch::default())).collect();
    if watched.is_empty() {
        return Ok(());
    }
    let run = move || {
        while !watched.is_empty() {
            std::thread::sleep(POLL_INTERVAL);
            let mut held = HeldKeyStores::new();
            watched.retain_mut(|(tls, watch)| {
                tls.upgrade().inspect(|it| watch.poll(it, &mut held)).is_some()
            });
        }
    };
    std::thread::Builder::new().name("tls-reload".to_owned()).spawn(run).map(drop)
}

/// The hashes of changed key store files that an inter-node listener has not accepted. Only
/// inter-node listeners can check their certificate against a trust store, so they are polled
/// first, and other listeners do not load a file in this list.
pub(super) type HeldKeyStores = Vec<u64>;

#[derive(Debug, Default)]
pub(super) struct Watch {
    expiry: ExpiryWatch,
    seen: Option<Fingerprint>,
    /// The reload error that was last logged. `None` after a successful reload.
    pub(super) failure: Option<String>,
}

impl Watch {
    pub(super) fn poll(&mut self, tls: &Tls, held: &mut HeldKeyStores) {
        self.reload(tls, held);
        let current = tls.context.load();
        if let Some([key_store, _]) = self.seen
            && tls.settings.usage == Usage::Both
            && key_store != current.fingerprint[0]
        {
            held.extend(key_store);
        }
        self.expiry.poll(&tls.settings.name, &current, time::wall_ms() / 1000);
    }

    /// Reloads the stores once their changed files are the same in two consecutive polls. A failed load is retried at
    /// every poll, because a certificate may become valid.
    fn reload(&mut self, tls: &Tls, held: &HeldKeyStores) {
        let Wanted { settings, is_loaded } = &mut *tls.wanted.lock();
        let current = tls.context.load_full();
        let found = stores::fingerprint(settings);
        // A PEM file that is still being written can be valid but incomplete.
        let is_stable = self.seen.replace(found) == Some(found);
        if !is_stable || (found == current.fingerprint && *is_loaded && self.failure.is_none()) {
            return;
        }
        let is_held = settings.usage != Usage::Both
            && found[0] != current.fingerprint[0]
            && found[0].is_some_and(|it| held.contains(&it));
        let loaded = Context::load(settings).and_then(|next| {
            check_names(settings, &current, &next)?;
            if is_held {
                let reason = "a listener between nodes has not accepted the same file";
                return Err(settings.problem(stores::key_source(settings), reason));
            }
            Ok(next)
        });
        match loaded {
            _ if stores::fingerprint(settings) != found => {}
            Ok(next) => {
                self.failure = None;
                *is_loaded = true;
                tls.install(next);
            }
            Err(error) => {
                if self.failure.as_ref() != Some(&error) {
                    warn!(listener = %settings.name, %error, "cannot reload TLS stores; keeping the previous ones");
                }
                self.failure = Some(error);
                tls.metric(|all| &all.reload_failing).set(1);
            }
        }
    }
}

impl Tls {
    /// Returns a message for the operator while changed store files cannot be loaded.
    pub fn reload_failure(&self) -> Option<String> {
        (self.metric(|all| &all.reload_failing).get() > 0).then(|| {
            let name = &self.settings.name;
            format!(
                "listener {name} cannot load its changed TLS stores, and uses the previous ones"
            )
        })
    }

    pub(super) fn install(&self, next: Context) {
        self.context.store(Arc::new(next));
        self.report_loaded();
        self.metric(|all| &all.reloads).inc();
        info!(listener = %self.settings.name, "reloaded TLS stores");
    }
}

/// Checks that a new certificate keeps the subject and all alternative names of the old one, unless a setting allows
/// the change. Kafka has the same rule.
pub(super) fn check_names(settings: &Settings, old: &Context, new: &Context) -> Result<(), String> {
    let leaves = [old, new].map(|context| parse(context.key.as_ref()?.cert.first()?).ok());
    let [Some(old), Some(new)] = &leaves else { return Ok(()) };
    let refuse = |change: String, key: &str| {
        let reason = format!("the new certificate {change}; that needs a restart or {key}=true");
        Err(settings.problem(stores::key_source(settings), reason))
    };
    let subject = distinguished_name(new);
    if !subject.eq_ignore_ascii_case(&distinguished_name(old))
        && !settings.is_true(ALLOW_DN_CHANGES)
    {
        return refuse(format!("has another subject, {subject}"), ALLOW_DN_CHANGES);
    }
    let kept: Vec<_> = alternative_names(new).iter().map(GeneralName::to_string).collect();
    match alternative_names(old).iter().find(|name| !kept.contains(&name.to_string())) {
        Some(name) if !settings.is_true(ALLOW_SAN_CHANGES) => {
            refuse(format!("lacks {}", describe_name(name)), ALLOW_SAN_CHANGES)
        }
        _ => Ok(()),
    }
}
