//! Tests invalid values for every typed setting, and changes that an embedding program
//! makes after loading.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::*;
use crate::config::keys::*;
use crate::security::acl::AclSettings;
use crate::security::audit::Destination;
use crate::types::settings::{self, Kind, Support};

const WRONG: &str = "wrong";

fn load(set: &[(&str, &str)]) -> Result<Config, Problems> {
    let set = [(NODE_ID, "1")].into_iter().chain(set.iter().copied());
    Config::load(None, &Vec::from_iter(set.map(|(key, value)| (key.into(), value.into()))))
}

fn changed(config: &Config, texts: &[(&str, &str)]) -> Result<Settings, Problems> {
    let mut config = config.clone();
    config.texts.extend(texts.iter().map(|(key, value)| ((*key).into(), (*value).into())));
    Settings::of(&config)
}

/// Every honoured setting that is a number or a boolean. It is derived from the tables of Kontiki's
/// and Kafka's settings, so new ones are included.
fn typed_keys(config: &Config) -> BTreeSet<&'static str> {
    let is_typed = |text: &str| text.parse::<i64>().is_ok() || text.parse::<bool>().is_ok();
    let own = KEYS.iter().map(|key| key.name).filter(|key| is_typed(&config.texts[*key]));
    let of_kafka = settings::all().iter().filter(|it| {
        it.support == Support::Honoured
            && matches!(
                it.kind,
                Kind::Boolean | Kind::Short | Kind::Int | Kind::Long | Kind::Double
            )
    });
    own.chain(of_kafka.map(|it| it.name)).collect()
}

/// Returns true if loading parses the setting `key` into a public field of the node's config. That field then takes
/// precedence over the setting's original text.
fn has_field(key: &str) -> bool {
    let mut texts = BTreeMap::from([(NODE_ID.to_owned(), "1".to_owned())]);
    texts.insert(key.to_owned(), WRONG.to_owned());
    Reader::read(&texts, |reader| reader.config()).is_err()
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Problems>, key: &str, value: &str) {
    let Err(problems) = result else { panic!("{key}={value} was accepted") };
    assert!(problems.to_string().contains(&format!("{key}={value}")), "{key}: {problems}");
}

#[test]
fn every_typed_setting_refuses_text_at_load_and_at_start() {
    let config = load(&[]).unwrap();
    let (with_field, without): (Vec<_>, Vec<_>) =
        typed_keys(&config).into_iter().partition(|key| has_field(key));
    assert!(with_field.contains(&SESSION_TIMEOUT) && without.contains(&JOURNAL_BYTES));
    assert!(without.contains(&"log.retention.ms") && without.contains(&"group.share.max.size"));
    for key in with_field.iter().chain(&without) {
        assert_refused(load(&[(key, WRONG)]), key, WRONG);
    }
    for key in without {
        assert_refused(changed(&config, &[(key, WRONG)]), key, WRONG);
    }
}

#[test]
fn each_subject_refuses_values_outside_its_range() {
    let config = load(&[]).unwrap();
    for (key, value) in [
        (LOG_FORMAT, "xml"),
        (DATA_THREADS, "0"),
        (PARTITIONS_PER_RESPONSE, "0"),
        (QUOTA_WINDOWS, "0"),
        ("delegation.token.expiry.time.ms", "0"),
        (COMMIT_TIMEOUT, "0"),
        (JOURNAL_BYTES, "1"),
        (MIN_ISR, "0"),
        ("log.cleanup.policy", "shred"),
        ("group.share.max.size", "1001"),
        ("max.connections.per.ip", "-1"),
        (ADMIN_ANONYMOUS, "sometimes"),
        (AUDIT, "yes"),
        ("authorizer.class.name", "com.example.Ranger"),
    ] {
        assert_refused(load(&[(key, value)]), key, value);
        assert_refused(changed(&config, &[(key, value)]), key, value);
    }
}

#[test]
fn a_problem_is_reported_once() {
    let config = load(&[]).unwrap();
    for key in
        [NUM_PARTITIONS, DURABILITY, MIN_ISR, "telemetry.max.bytes", "group.streams.max.size"]
    {
        assert_eq!(load(&[(key, "0")]).unwrap_err().0.len(), 1, "{key}");
        assert_eq!(changed(&config, &[(key, WRONG)]).unwrap_err().0.len(), 1, "{key}");
    }
}

#[test]
fn each_subject_follows_texts_that_were_changed_after_loading() {
    let config = load(&[(COMMIT_TIMEOUT, "1")]).unwrap();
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
    let settings = changed(&config, &texts).unwrap();
    assert_eq!(settings.sizing.quotas.groups.max, 7);
    assert!(!settings.requests.delete_topic_enable);
    assert_eq!(settings.logins.tokens.period_ms, 8);
    assert_eq!(settings.broker.commit_timeout, Duration::from_millis(9));
    assert_eq!((settings.broker.series_max, settings.min_isr), (10, Some(3)));
    assert_eq!(settings.listeners.admin.host_names, ["console.test"]);
    assert!(settings.access.authorizer.is_some() && !settings.access.guards_acls);
    assert_eq!(settings.access.audit, Destination::Log);
}

#[test]
fn fields_that_were_changed_after_loading_take_precedence() {
    let mut config = load(&[(CONNECTIONS, "5")]).unwrap();
    (config.connections_max, config.admin.bind.port) = (6, 7);
    let listeners = Settings::of(&config).unwrap().listeners;
    assert_eq!(listeners.topology.admin.bind.port, 7);
    let expected = Settings::of(&load(&[(CONNECTIONS, "6")]).unwrap()).unwrap().listeners;
    let dynamic = BTreeMap::new();
    assert_eq!(
        listeners.connections.limits(&dynamic).unwrap(),
        expected.connections.limits(&dynamic).unwrap()
    );
}

#[test]
fn a_default_is_not_mistaken_for_a_choice_of_the_operator() {
    let count = |set| Settings::of(&load(set).unwrap()).unwrap().broker.partition_count;
    assert_eq!((count(&[]), count(&[(NUM_PARTITIONS, "1")])), (None, Some(1)));
}
