//! Tests that every typed setting is parsed, and that each invalid value is reported once.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::config::keys::*;
use crate::config::{Config, Problems};
use crate::metadata::config::MIN_ISR;
use crate::security::acl::AclSettings;
use crate::security::audit::Destination;
use crate::types::settings::{self, Kind, Support};

const WRONG: &str = "wrong";

fn load(set: &[(&str, &str)]) -> Result<Config, Problems> {
    let set = [(NODE_ID, "1")].into_iter().chain(set.iter().copied());
    Config::load(None, &Vec::from_iter(set.map(|(key, value)| (key.into(), value.into()))))
}

/// Every honoured setting that is a number or a boolean. It is derived from the tables of Kontiki's
/// and Kafka's settings, so new ones are included.
fn typed_keys(config: &Config) -> BTreeSet<&'static str> {
    let is_typed = |text: &str| text.parse::<i64>().is_ok() || text.parse::<bool>().is_ok();
    let texts = config.texts.all();
    let own = KEYS.iter().map(|key| key.name).filter(|key| is_typed(&texts[*key]));
    let of_kafka = settings::all().iter().filter(|it| {
        it.support == Support::Honoured
            && matches!(
                it.kind,
                Kind::Boolean | Kind::Short | Kind::Int | Kind::Long | Kind::Double
            )
    });
    own.chain(of_kafka.map(|it| it.name)).collect()
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Problems>, key: &str, value: &str) {
    let Err(problems) = result else { panic!("{key}={value} was accepted") };
    assert!(problems.to_string().contains(&format!("{key}={value}")), "{key}: {problems}");
}

#[test]
fn every_typed_setting_refuses_text() {
    let keys = typed_keys(&load(&[]).unwrap());
    for key in [SESSION_TIMEOUT, JOURNAL_BYTES, "log.retention.ms", "group.share.max.size"] {
        assert!(keys.contains(key), "{key}");
    }
    for key in keys {
        assert_refused(load(&[(key, WRONG)]), key, WRONG);
    }
}

#[test]
fn each_subject_refuses_values_outside_its_range() {
    for (key, value) in [
        (LOG_FORMAT, "xml"),
        (DATA_THREADS, "0"),
        (PARTITIONS_PER_RESPONSE, "0"),
        (QUOTA_WINDOWS, "0"),
        ("delegation.token.expiry.time.ms", "0"),
        (COMMIT_TIMEOUT, "0"),
        (JOURNAL_BYTES, "1"),
        (JOURNAL_BYTES, "64M"),
        (METRICS_SERIES, "-1"),
        ("log.retention.ms", "a week"),
        ("group.share.record.lock.duration.ms", "30s"),
        ("errors.deadletterqueue.auto.create.topics.enable", "yes"),
        (MIN_ISR, "0"),
        ("log.cleanup.policy", "shred"),
        ("group.share.max.size", "1001"),
        ("max.connections.per.ip", "-1"),
        (ADMIN_ANONYMOUS, "sometimes"),
        (AUDIT, "yes"),
        ("authorizer.class.name", "com.example.Ranger"),
    ] {
        assert_refused(load(&[(key, value)]), key, value);
    }
}

#[test]
fn a_problem_is_reported_once() {
    for key in
        [NUM_PARTITIONS, DURABILITY, MIN_ISR, "telemetry.max.bytes", "group.streams.max.size"]
    {
        assert_eq!(load(&[(key, "0")]).unwrap_err().0.len(), 1, "{key}");
        assert_eq!(load(&[(key, WRONG)]).unwrap_err().0.len(), 1, "{key}");
    }
}

#[test]
fn a_setting_that_several_subjects_use_is_refused_once() {
    for key in [REPLICATION_FACTOR, AUTO_CREATE, REPLICA_STREAMS, CONNECTIONS] {
        assert_eq!(load(&[(key, WRONG)]).unwrap_err().0.len(), 1, "{key}");
    }
}

#[test]
fn each_subject_has_its_settings() {
    let texts = [
        (MAX_GROUPS, "7"),
        (DELETE_TOPICS, "FALSE"),
        ("delegation.token.expiry.time.ms", "8"),
        (COMMIT_TIMEOUT, "9"),
        (METRICS_SERIES, "10"),
        (MIN_ISR, "3"),
        (ADMIN_HOST_NAMES, "console.test"),
        ("authorizer.class.name", AclSettings::STANDARD_CLASS),
        (AUDIT, "true"),
    ];
    let settings = load(&texts).unwrap();
    assert_eq!(settings.sizing.quotas.groups.max, 7);
    assert!(!settings.requests.delete_topic_enable);
    assert_eq!(settings.logins.tokens.period_ms, 8);
    assert_eq!(settings.broker.commit_timeout, Duration::from_millis(9));
    assert_eq!((settings.broker.series_max, settings.controller.min_isr), (10, Some(3)));
    assert_eq!(settings.listeners.admin.host_names, ["console.test"]);
    assert!(settings.access.authorizer.is_some() && !settings.access.guards_acls);
    assert_eq!(settings.access.audit, Destination::Log);
}

#[test]
fn a_default_is_not_mistaken_for_a_choice_of_the_operator() {
    let count = |set| load(set).unwrap().broker.partition_count;
    assert_eq!((count(&[]), count(&[(NUM_PARTITIONS, "1")])), (None, Some(1)));
}
