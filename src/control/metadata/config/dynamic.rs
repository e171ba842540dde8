//! Which broker settings can be changed at run time, and to which values.
//!
//! Invariant: a secret is never accepted, so none reaches the metadata log. Trusted certificates are public,
//! although Kafka describes them as sensitive.

use super::static_defaults::ELECTION_KEYS;
use super::{InvalidConfig, cluster_def, in_milliseconds, validate_cluster};
use crate::metadata::MetadataImage;
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::protocol::kafka::STRING_SIZE_MAX;
use crate::types::settings::{self, Kind, Setting, Support, Update, Verdict};
use crate::types::{ConfigResource, java_double};

pub const CLEANER_MEMORY: &str = "log.cleaner.dedupe.buffer.size";
pub const CLEANER_RATE: &str = "log.cleaner.io.max.bytes.per.second";
pub const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";
/// This setting is accepted at run time but applies only from the next start, because the async runtime cannot be
/// resized.
pub const IO_THREADS: &str = "num.io.threads";
pub const IO_THREADS_MAX: usize = 1024;

/// The settings whose dynamic changes a running broker applies immediately, in addition to those of [`cluster_def`].
const LIVE: [&str; 18] = [
    CLEANER_MEMORY,
    CLEANER_RATE,
    PRODUCER_EXPIRATION,
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "follower.fetch.last.tiered.offset.enable",
    "group.consumer.assignment.interval.ms",
    "group.share.assignment.interval.ms",
    "group.streams.assignment.interval.ms",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "num.replica.fetchers",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
];

/// Whether the key controls when the node renews its Kerberos ticket or OAuth token. A dynamic value applies from the
/// next start.
pub fn is_renewal_setting(key: &str) -> bool {
    const PREFIXES: [&str; 3] =
        ["sasl.kerberos.min.time.", "sasl.kerberos.ticket.renew.", "sasl.login.refresh."];
    settings::find_for_key(key)
        .is_some_and(|it| PREFIXES.iter().any(|prefix| it.name.starts_with(prefix)))
}

/// The maximum length in bytes of a dynamic broker config key, including any listener prefix.
const KEY_SIZE_MAX: usize = 512;

/// Returns true for a setting that Kafka can change at run time, but that Kontiki reads only at startup.
pub fn needs_restart(key: &str) -> bool {
    settings::find_for_key(key).is_some_and(|setting| {
        setting.update != Update::ReadOnly
            && setting.support == Support::Honoured
            && !LIVE.contains(&setting.name)
            && key != IO_THREADS
            && !is_renewal_setting(key)
            && !settings::is_listener_store(key)
            && cluster_def(key).is_none()
    })
}

/// The error for a setting that cannot be changed at run time. The message begins with Kafka's wording, which tools
/// match on.
pub fn read_only(key: &str) -> InvalidConfig {
    let advice = match in_milliseconds(key) {
        Some(name) => format!("Set {name} instead"),
        None if settings::is_listener_store(&format!("listener.name.NAME.{key}")) => {
            format!("Set listener.name.NAME.{key} for one broker instead")
        }
        None if key.contains("ssl.") && settings::is_secret(key) => "The metadata log does not protect \
            secrets: use a store file with the current password, or edit the node's configuration file and restart it"
            .to_owned(),
        None if key.ends_with("sasl.jaas.config") => "The metadata log does not protect secrets: use SCRAM \
            users (`kontiki user`), or edit the node's configuration file and restart it"
            .to_owned(),
        None => "It is read at start: edit the node's configuration file and restart it".to_owned(),
    };
    InvalidConfig(format!("Cannot update these configs dynamically: [{key}]. {advice}"))
}

/// Refuses a per-broker value of a setting that the controller applies to the whole cluster.
pub(crate) fn check_scope(resource: &ConfigResource, key: &str) -> Result<(), InvalidConfig> {
    let reason = match key {
        UNDELETE_WINDOW => "it applies to whole topics",
        _ if ELECTION_KEYS.contains(&key) => "leader elections depend on it",
        _ => return Ok(()),
    };
    if matches!(resource, ConfigResource::Broker(_)) {
        return Err(InvalidConfig(format!(
            "{key} cannot be set for one broker, because {reason}; \
             set it for the cluster with `kontiki broker config --set {key}=VALUE`"
        )));
    }
    Ok(())
}

impl MetadataImage {
    /// Validates a dynamic broker config for one broker or for the cluster, and returns the value in canonical form.
    pub fn validate_broker(
        &self,
        resource: &ConfigResource,
        key: &str,
        value: &str,
    ) -> Result<String, InvalidConfig> {
        let setting = settings::find_for_key(key).filter(|_| cluster_def(key).is_none());
        let Some(setting) = setting else { return validate_cluster(key, value) };
        let is_store = settings::is_listener_store(key);
        if is_store && value.contains("PRIVATE KEY") {
            return Err(InvalidConfig(format!(
                "{key} must not contain a private key: the metadata log does not protect secrets"
            )));
        }
        let is_secret = settings::is_secret(key) && !is_store;
        if setting.update == Update::ReadOnly || needs_restart(key) || is_secret {
            return Err(read_only(key));
        }
        if setting.update == Update::PerBroker && *resource == ConfigResource::Cluster {
            return Err(InvalidConfig(format!(
                "{key} cannot be set for the cluster; name a broker: \
                 `kontiki broker config ID --set {key}=VALUE`"
            )));
        }
        if key.len() > KEY_SIZE_MAX || value.len() > STRING_SIZE_MAX {
            return Err(InvalidConfig(format!("the key or value of {} is too long", setting.name)));
        }
        if let Some(def) = super::group_defs::defaulted_by(key) {
            self.validate_bounded(def, key, value)?;
        }
        canonical(setting, key, value)
            .map_err(|reason| InvalidConfig(format!("{value:?} is not valid for {key}: {reason}")))
    }
}

fn canonical(setting: &Setting, key: &str, value: &str) -> Result<String, String> {
    let value = setting.kind.canonical(value)?;
    if let Verdict::Refused(reason) = setting.verdict(&value) {
        return Err(reason.to_owned());
    }
    if key != key.to_ascii_lowercase() {
        return Err("the listener name in the key must be in lower case".to_owned());
    }
    let lowest = match key {
        CLEANER_MEMORY => 1 << 20,
        // With no connections allowed, the change could not be undone.
        "max.connections" | CLEANER_RATE | PRODUCER_EXPIRATION => 1,
        _ => ["thread", "fetchers", ".rate"].iter().any(|it| setting.name.contains(it)).into(),
    };
    let is_number = matches!(setting.kind, Kind::Short | Kind::Int | Kind::Long | Kind::Double);
    if is_number && (value.starts_with('-') || java_double::whole(&value) < Some(lowest)) {
        return Err(format!("it must be at least {lowest}"));
    }
    // A value that the node cannot load would stop its next start.
    if is_renewal_setting(key) && setting.kind == Kind::Double {
        return java_double::plain_ratio(&value)
            .ok_or_else(|| "it must be between 0 and 1".to_owned());
    }
    if key == IO_THREADS && value.parse().is_ok_and(|count: usize| count > IO_THREADS_MAX) {
        return Err(format!("it must be at most {IO_THREADS_MAX}"));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::image_with_brokers;
    use crate::types::NodeId;

    const BROKER: ConfigResource = ConfigResource::Broker(NodeId(1));

    #[test]
    fn every_dynamic_setting_of_kafka_takes_its_default_or_is_known_to_need_a_restart() {
        let mut refused = Vec::new();
        for setting in settings::all() {
            let Some(default) = setting.default else { continue };
            let result = MetadataImage::default().validate_broker(&BROKER, setting.name, default);
            if setting.update == Update::ReadOnly {
                assert_eq!(result, Err(read_only(setting.name)));
            } else if result.is_err() && !setting.name.starts_with("ssl.") {
                refused.push(setting.name);
            }
        }
        assert_eq!(
            refused,
            [
                "config.providers",
                "listener.security.protocol.map",
                "listeners",
                "sasl.enabled.mechanisms",
                "sasl.kerberos.principal.to.local.rules",
                "sasl.mechanism.inter.broker.protocol"
            ]
        );
    }

    #[test]
    fn renewal_settings_take_only_values_that_a_node_can_start_with() {
        for (key, valid, invalid) in [
            ("sasl.kerberos.min.time.before.relogin", "58000", "-1"),
            ("sasl.kerberos.ticket.renew.jitter", "0.1", "1.5"),
            ("listener.name.a.oauthbearer.sasl.login.refresh.window.factor", "0.9", "NaN"),
            ("sasl.login.refresh.buffer.seconds", "0", "40000"),
        ] {
            let check = |value| MetadataImage::default().validate_broker(&BROKER, key, value);
            assert_eq!(check(valid).as_deref(), Ok(valid));
            assert!(check(invalid).is_err() && check("").is_err(), "{key}");
        }
    }

    #[test]
    fn the_registration_of_an_old_release_does_not_block_a_change() {
        let mut image = image_with_brokers(1);
        let broker = std::sync::Arc::make_mut(image.brokers.get_mut(&NodeId(1)).unwrap());
        broker.registration.features = Default::default();
        assert_eq!(image.validate_broker(&BROKER, "max.connections", "5"), Ok("5".to_owned()));
        assert_eq!(image.validate_broker(&BROKER, "log.retention.ms", "-5"), Ok("-1".to_owned()));
    }
}
