//! The settings of a node, parsed once, with one struct per subject.
//!
//! [`Config`] is public API and cannot gain fields, so [`Settings`] holds every setting that has no field there. It is
//! built from the `Config` that a node is started with, so changes that an embedding program made after loading apply.
//!
//! Invariant: loading and starting run the same parser, and an invalid value fails both.

mod access;
mod connections;
mod listeners;
mod logins;
mod requests;
mod schemas;
#[cfg(test)]
mod settings_test;
pub(super) mod sizing;

use self::access::AccessSettings;
pub(crate) use self::connections::ConnectionSettings;
use self::listeners::ListenerSettings;
use self::logins::LoginSettings;
use self::requests::RequestSettings;
use self::sizing::Sizing;
use super::environment::Environment;
use super::initial_users::{Hasher, SKIP_HASHING};
use super::{Config, INT_MAX, Problems, Reader};
use crate::broker::{BrokerSettings, read_bucket};
use crate::metadata::config::MIN_ISR;
use crate::metadata::security::ScramMechanism;
use crate::net::bucket::Location;
use crate::schema::RegistrySettings;

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) sizing: Sizing,
    pub(crate) requests: RequestSettings,
    pub(crate) logins: LoginSettings,
    pub(crate) broker: BrokerSettings,
    /// The location of the tiered storage bucket, if one is configured.
    pub(crate) bucket: Option<Location>,
    pub(crate) listeners: ListenerSettings,
    pub(crate) access: AccessSettings,
    pub(crate) schemas: Option<RegistrySettings>,
    /// `min.insync.replicas`, which a dedicated controller stores as the default of the cluster.
    pub(crate) min_isr: Option<u32>,
}

impl Settings {
    /// Parses the settings of `config`. Reads key stores and JAAS files, and hashes the passwords of initial users.
    pub(crate) fn of(config: &Config) -> Result<Self, Problems> {
        Self::parse(config, Vec::new(), ScramMechanism::salt_password)
    }

    /// Validates the settings without hashing passwords. The error lists `problems`, which the caller found in the
    /// fields of `config`, followed by any in the other settings.
    pub(super) fn check(config: &Config, problems: Vec<String>) -> Result<(), Problems> {
        Self::parse(config, problems, SKIP_HASHING).map(drop)
    }

    /// Names the given settings whose values are replaced with the nearest usable ones.
    pub(super) fn adjustments(config: &Config) -> Vec<String> {
        let reader = &mut Reader::new(&config.texts);
        let _ = (reader.config(), RequestSettings::read(reader), BrokerSettings::read(reader));
        let mut adjustments = std::mem::take(&mut reader.adjustments);
        adjustments.sort();
        adjustments.dedup();
        adjustments
    }

    fn parse(config: &Config, mut problems: Vec<String>, hash: Hasher) -> Result<Self, Problems> {
        let mut texts = config.texts.clone();
        sizing::fill_defaults(&mut texts, Environment::detect());
        let reader = &mut Reader::new(&texts);
        // Logging starts before the node, and group settings are resolved with the metadata.
        reader.log_format();
        reader.check_group_types();
        let requests = RequestSettings::read(reader);
        let logins = LoginSettings::read(reader, hash);
        let sizing = Sizing::read(reader);
        let min_isr = reader.optional(MIN_ISR, 1..=INT_MAX);
        let broker = BrokerSettings::read(reader);
        let bucket = read_bucket(reader);
        let schemas = schemas::read(reader);
        // A few settings are read here as well as for a field, whose message may be worded otherwise.
        let subject = |problem: &String| problem.split(": ").next().map(str::to_owned);
        let reported = Vec::from_iter(problems.iter().map(subject));
        reader.problems.retain(|problem| !reported.contains(&subject(problem)));
        problems.append(&mut reader.problems);
        if !problems.is_empty() {
            return Err(Problems(problems));
        }
        // The rest depends on valid listeners.
        let topology = config.topology()?;
        let access = AccessSettings::read(config, &topology);
        let (listeners, access) = both(ListenerSettings::read(config, topology), access)?;
        Ok(Self { sizing, requests, logins, broker, bucket, listeners, access, schemas, min_isr })
    }
}

/// Combines two results into a pair. If either failed, the error has the problems of both.
fn both<A, B>(a: Result<A, Problems>, b: Result<B, Problems>) -> Result<(A, B), Problems> {
    match (a, b) {
        (Ok(a), Ok(b)) => Ok((a, b)),
        (a, b) => Err(Problems(a.err().into_iter().chain(b.err()).flat_map(|it| it.0).collect())),
    }
}
