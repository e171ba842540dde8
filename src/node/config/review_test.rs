//! Tests of settings as Kafka operators write them, in files and in environment variables.

use std::fs;
use std::time::Duration;

use super::{Config, Problems, Review, Sources, Status, read_properties};
use crate::types::NodeId;
use crate::types::settings::{self, Kind, Support};

/// Reviews a properties file with content `text`. `variables` and `overrides` are `NAME=value`
/// pairs, separated by white space.
fn review(text: &str, variables: &str, overrides: &str) -> (Review, Result<Config, Problems>) {
    let pairs = |text: &str| -> Vec<(String, String)> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    let (variables, overrides) = (&pairs(variables), &pairs(overrides));
    Review::of(Sources { file: Some(file.path()), variables, overrides })
}

fn load(text: &str) -> Config {
    let loaded = review(&format!("node.id=1\n{text}"), "", "").1;
    loaded.unwrap_or_else(|problems| panic!("{text}: {problems}"))
}

fn refusal(text: &str) -> String {
    review(&format!("node.id=1\n{text}"), "", "").1.expect_err(text).to_string()
}

#[test]
fn each_default_of_kafka_is_valid_alone_and_with_all_others() {
    let base =
        "allow.unauthenticated.listeners=true\nadvertised.listeners=PLAINTEXT://localhost:9092\n";
    let mut all = base.to_owned();
    for setting in settings::all() {
        let Some(default) = setting.default else { continue };
        let line = format!("{}={default}\n", setting.name);
        load(&format!("{base}{line}"));
        all.push_str(&line);
    }
    let config = load(&all);
    assert_eq!(
        (config.broker.session_timeout, config.broker.creates_topics),
        (Duration::from_secs(9), true)
    );
}

#[test]
fn a_value_of_the_wrong_type_is_refused_by_name() {
    let typed = [Kind::Boolean, Kind::Short, Kind::Int, Kind::Long, Kind::Double];
    for setting in settings::all().iter().filter(|setting| typed.contains(&setting.kind)) {
        let line = format!("{}=many", setting.name);
        let said = refusal(&line);
        assert!(said.contains(&line) && said.contains("(line 2)"), "{said}");
    }
}

#[test]
fn missing_features_are_refused_by_name() {
    let limited = settings::all().iter().filter(|it| matches!(it.support, Support::Only(_)));
    let lines = limited.map(|setting| match setting.default {
        Some("true") => format!("{}=false", setting.name),
        Some("false") => format!("{}=true", setting.name),
        _ => format!("{}=-7", setting.name),
    });
    let others = ["super.users=User:a", "listener.name.a.plain.sasl.jaas.config=x"];
    for line in lines.chain(others.map(str::to_owned)) {
        assert!(refusal(&line).starts_with(line.split_once('=').unwrap().0), "{line}");
    }
}

#[test]
fn tuning_removed_and_vendor_keys_have_no_effect() {
    let text = "num.network.threads=9\nlistener.name.a.num.network.threads=2\nlog.cleaner.threads=4
        zookeeper.session.timeout.ms=1\ninter.broker.protocol.version=3.4\nsasl.enabled.mechanisms=
        confluent.balancer.enable=false\ngroup.coordinator.rebalance.protocols=consumer, classic";
    let (review, config) = review(text, "", "node.id=1");
    config.unwrap();
    assert_eq!(review.rows.iter().filter(|row| row.status == Status::NoEffect).count(), 8);
}

#[test]
fn misspelt_keys_name_the_right_one() {
    for (key, meant) in [
        ("log.retention.hour", "log.retention.hours?"),
        ("retention.ms", "log.retention.ms?"),
        ("Num.Partitions", "num.partitions?"),
        ("zookeeper.conect", "zookeeper.connect?"),
        ("listener.name.a.ssl.client.auht", "listener.name.a.ssl.client.auth?"),
        ("listener.name.a.num.partitions", "cannot be set per listener"),
    ] {
        let said = refusal(&format!("{key}=1"));
        assert!(said.contains(key) && said.contains(meant), "{said}");
    }
}

#[test]
fn old_names_and_units_have_kafkas_precedence() {
    for (text, key, value) in [
        ("log.retention.hours=48", "log.retention.ms", "172800000"),
        ("log.retention.hours=2147483647", "log.retention.ms", "7730941129200000"),
        ("log.retention.hours=-1", "log.retention.ms", "-1"),
        ("log.retention.minutes=2\nlog.retention.hours=48", "log.retention.ms", "120000"),
        ("log.retention.ms=5\nlog.retention.minutes=2", "log.retention.ms", "5"),
        ("log.roll.hours=1", "log.roll.ms", "3600000"),
        ("log.roll.jitter.hours=2", "log.roll.jitter.ms", "7200000"),
        ("log.flush.scheduler.interval.ms=9", "log.flush.interval.ms", "9"),
        ("log.message.timestamp.difference.max.ms=9", "log.message.timestamp.after.max.ms", "9"),
        ("log.dir=a, b", "log.dirs", "a,b"),
        ("log.dirs=a\nlog.dir=b", "log.dirs", "a"),
        ("broker.id=+01", "node.id", "1"),
    ] {
        assert_eq!(load(text).texts.explicit[key], value, "{text}");
    }
    assert_eq!(review("broker.id=7", "", "").1.unwrap().node_id, NodeId(7));
    assert_eq!(review("broker.id=7", "", "node.id=2").1.unwrap().node_id, NodeId(2));
    assert!(refusal("broker.id=7").contains("differs from node.id=1"));
    assert!(refusal("log.retention.hours=0").starts_with("log.retention.hours=0"));
}

#[test]
fn values_are_read_by_their_types_in_kafka() {
    let config = load(
        "auto.create.topics.enable: True\ndelete.topic.enable FALSE \nbroker.rack=dc1\\:north
        log.cleaner.io.max.bytes.per.second=1.5E6\nlog.cleaner.dedupe.buffer.size=2097152
        group.consumer.migration.policy=DISABLED\ntransaction.max.timeout.ms=2147483647
        connections.max.idle.ms=-1\nnode.memory.bytes=536870912\nqueued.max.request.bytes=-1
        producer.id.expiration.ms=9999999999",
    );
    assert!(config.broker.creates_topics);
    assert!(!config.requests.delete_topic_enable);
    assert_eq!(config.broker.rack.as_deref(), Some("dc1:north"));
    assert_eq!(config.broker.compaction.bytes_per_second_max, 1_500_000);
    assert_eq!(
        (config.requests.requests_size_max, config.broker.producer_expiration_ms),
        (64 << 20, 9_999_999_999)
    );
}

#[test]
fn a_default_session_follows_a_slow_heartbeat() {
    let session = |text| load(text).broker.session_timeout.as_millis();
    assert_eq!(session("broker.heartbeat.interval.ms=2000"), 9000);
    assert_eq!(session("broker.heartbeat.interval.ms=350"), 700);
    let broker = load(
        "process.roles=broker\ncontroller.listener.names=C\ncontroller.quorum.voters=2@localhost:1
        listeners=PLAINTEXT://localhost:2\nbroker.heartbeat.interval.ms=2000",
    );
    assert!(2 * broker.broker.heartbeat_interval < load("").broker.session_timeout);
    let both = "broker.heartbeat.interval.ms=2000\nbroker.session.timeout.ms=700";
    assert!(refusal(both).contains("twice"));
    assert_eq!(review(both, "", "node.id=1").0.rows[1].status, Status::Refused);
}

#[test]
fn stronger_sources_win() {
    let partitions = |variables, overrides| {
        let config = review("node.id=1\nnum.partitions=2", variables, overrides).1.unwrap();
        config.broker.partition_count.unwrap()
    };
    assert_eq!(partitions("KAFKA_NUM_PARTITIONS=", ""), 2);
    assert_eq!(partitions("KAFKA_NUM_PARTITIONS=3", ""), 3);
    assert_eq!(partitions("KAFKA_CFG_NUM_PARTITIONS=4 KAFKA_NUM_PARTITIONS=3", ""), 4);
    assert_eq!(partitions("KONTIKI_NUM_PARTITIONS=5 KAFKA_CFG_NUM_PARTITIONS=4", ""), 5);
    assert_eq!(partitions("KONTIKI_NUM_PARTITIONS=5", "num.partitions=6"), 6);
}

#[test]
fn variables_of_scripts_clients_and_kubernetes_are_not_settings() {
    let variables = "KAFKA_CFG_NODE_ID=1 KAFKA_OPTS=-Da KAFKA_HOME=/k KAFKA_HEAP_OPTS=-Xmx1G
        KAFKA_LOG_DIR=/l KAFKA_DATA_DIR=/d KAFKA_LOG4J_LOGGERS=a=b KAFKA_PORT=tcp://a:1
        KONTIKI_PORT=tcp://a:1 KONTIKI_SERVICE_HOST=a KONTIKI_PORT_9092_TCP_ADDR=a
        KAFKA_ZOOKEEPER_PORT=tcp://a:1 KONTIKI_BOOTSTRAP=a:1 KONTIKI_OLD_BIN=a
        KONTIKI_FUZZ_SEED=1 KAFKA_NODE_IP=a KAFKA_TOPIC=t";
    let (review, config) = review("", variables, "");
    assert_eq!(Vec::from_iter(config.unwrap().texts.explicit.into_keys()), ["node.id"]);
    assert!(review.warnings[0].ends_with(": KAFKA_NODE_IP, KAFKA_TOPIC, KONTIKI_FUZZ_SEED"));
}

#[test]
fn misspelt_and_unsupported_variables_are_refused_by_name() {
    for name in [
        "KAFKA_NUM_PARTITION",
        "KONTIKI_MIN_INSYNC_REPLICSA",
        "KONTIKI_LOG_DRIS",
        "KAFKA_CFG_COLOUR",
        "KAFKA_AUTHORIZER_CLASS_NAME",
    ] {
        let problems = review("node.id=1", &format!("{name}=2"), "").1.unwrap_err();
        assert!(problems.to_string().contains(name), "{problems}");
    }
}

#[test]
fn variables_are_translated_as_the_images_do() {
    for (variables, key, value) in [
        (
            "KAFKA_LISTENER_NAME_A__B___C_MAX_CONNECTIONS=3",
            "listener.name.a_b-c.max.connections",
            "3",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS=A://a:1,B://[::1]:2",
            "listeners",
            "A://0.0.0.0:1,B://0.0.0.0:2",
        ),
        (
            "KAFKA_INITIAL_CONTROLLERS=0@a:1:bcd,1@b:2:cde",
            "controller.quorum.voters",
            "0@a:1,1@b:2",
        ),
        ("KAFKA_SSL_KEYSTORE_FILENAME=k.jks", "ssl.keystore.location", "/etc/kafka/secrets/k.jks"),
        ("KAFKA_TLS_CLIENT_AUTH=required", "ssl.client.auth", "required"),
        (
            "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=",
            "ssl.endpoint.identification.algorithm",
            "",
        ),
        ("KAFKA_BROKER_RACK=a\\:b", "broker.rack", "a:b"),
    ] {
        let rows = review("", variables, "").0.rows;
        assert!(rows.iter().any(|row| row.key == key && row.value == value), "{rows:?}");
    }
    assert!(!review("node.id=1", "CLUSTER_ID=eu-1", "").1.unwrap().texts.is_set("cluster.id"));
}

#[test]
fn providers_resolve_placeholders_within_their_limits() {
    let temp = tempfile::tempdir().unwrap();
    fs::create_dir(temp.path().join("in")).unwrap();
    for (name, text) in [("in/rack", "north\n"), ("in/more", "count: 6"), ("outside", "x")] {
        fs::write(temp.path().join(name), text).unwrap();
    }
    let with = |line: &str| {
        let declared = "config.providers=env,file,dir,vault
            config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
            config.providers.env.param.allowlist.pattern=PATH|UNSET_.*
            config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
            config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
            config.providers.dir.param.allowed.paths=@/in
            config.providers.vault.class=com.example.Vault";
        format!("{declared}\n{line}").replace('@', temp.path().to_str().unwrap())
    };
    let rack = |value| load(&with(&format!("broker.rack={value}"))).broker.rack.unwrap();
    assert_eq!(rack("${file:@/in/more:count}-${dir:@/in:rack}"), "6-north");
    assert_eq!(rack("${env:PATH}"), std::env::var("PATH").unwrap());
    assert_eq!(rack("${other:a}"), "${other:a}");
    for (value, reason) in [
        ("${env:HOME}", "allowlist.pattern"),
        ("${env:UNSET_RACK}", "not set"),
        ("${file:@/in/more:other}", "no such key"),
        ("${dir:@/in/..:outside}", "allowed.paths"),
        ("${dir:@/in:rack", "malformed placeholder"),
        ("${dir:@/in:rack ${dir:@/in:rack}", "malformed placeholder"),
        ("{dir:@/in:rack}", "malformed placeholder"),
        ("$dir:@/in:rack}", "malformed placeholder"),
        ("$(dir:@/in:rack)", "malformed placeholder"),
        ("${vault:a:b}", "com.example.Vault is not supported"),
        ("${dir:@/in:rack}", "invalid digit"),
    ] {
        let said = refusal(&with(&format!("num.partitions={value}")));
        assert!(said.contains(reason) && !said.contains("north"), "{said}");
    }
    fs::write(temp.path().join("client"), with("a=${dir:@/in:rack}")).unwrap();
    assert_eq!(read_properties(&temp.path().join("client")).unwrap()["a"], "north");
}

#[test]
fn secrets_are_never_shown() {
    for text in [
        "ssl.keystore.password=hunter2",
        "ssl.keystore.pasword=hunter2",
        "remote.storage.region=eu\\\nrsm.config.storage.aws.session.token=hunter2",
        "listener.name.a.plain.sasl.jaas.config=Module password=hunter2;",
        "zookeeper.ssl.keystore.password=hunter2",
        "ssl.keystore.key=-----BEGIN\nhunter2\nhunter2==",
    ] {
        let shown = format!("{:?}", review(text, "", "node.id=1"));
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn an_existing_directory_with_a_backslash_is_still_found() {
    let temp = tempfile::tempdir().unwrap();
    let literal = temp.path().join("my\\ disk");
    let text = format!("log.dirs={}", literal.display());
    assert_eq!(load(&text).broker.log_dirs, [temp.path().join("my disk")]);
    fs::create_dir(&literal).unwrap();
    assert_eq!(load(&text).broker.log_dirs, [literal]);
}

#[test]
fn a_value_that_is_replaced_with_a_usable_one_is_named() {
    let file = "node.id=1\nmax.connections=2147483647\nnum.replica.fetchers=9\nquota.window.num=11";
    let mut warnings = review(file, "", "").0.warnings;
    warnings.retain(|it| it.contains("counts as"));
    let expected = [
        "max.connections=2147483647 counts as 1000000, the highest usable value",
        "num.replica.fetchers=9 counts as 8, the highest usable value",
    ];
    assert_eq!(warnings, expected);
}
