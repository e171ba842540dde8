//! Tests that invalid cluster links, and link commands with wrong arguments, are refused.

use std::fs;

use serde_json::json;

use super::scripted::{Fault, Release, Source};
use super::site::{OFTEN, Server, assert_names, log};
use crate::harness::Ports;

#[tokio::test(flavor = "multi_thread")]
async fn a_link_to_no_usable_source_is_refused() {
    let (target, unused) = (Server::start().await, Ports::reserve());
    let faulty = |fault| Source::start(|it| it.fault = Some(fault));
    let (silent, garbage) = (faulty(Fault::Silence), faulty(Fault::Bytes(b"\0\0\0\x02no")));
    let old = Source::start(|it| it.release = Release::Kafka2_0);
    let [nobody, admin] =
        [unused.port(0), target.admin_port].map(|port| format!("127.0.0.1:{port}"));
    std::thread::scope(|scope| {
        let target = &*target;
        for (source, reason) in [
            (&nobody, "refused"),
            (&silent.address, "no answer within"),
            (&garbage.address, "source broker"),
            (&admin, "source broker"),
            (&old.address, "older than Kafka 2.1"),
            (&target.address, "is this cluster"),
        ] {
            scope.spawn(move || {
                target.refused(&format!("link create l --source {source}"), &[source, reason])
            });
        }
    });
    assert_eq!(target.ok("link list"), json!([]));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_records_of_its_own_never_becomes_a_mirror() {
    let source = Source::start(|it| {
        ["empty", "used", "wider"].iter().for_each(|name| _ = it.topic(name).write("a"))
    });
    let target = Server::start().await;
    for line in ["empty", "used", "later", "wider --partitions 2"] {
        target.ok(&format!("topic create {line}"));
    }
    target.write("used", "own").await;
    target.write("later", "own").await;
    let create = format!("link create l --source {} {}", source.address, OFTEN);
    let reasons = [
        "topic used: it has records of its own here",
        "--exclude-topic used",
        "topic wider: it has more partitions",
    ];
    assert_names(&target.json(&format!("{create} --dry-run"), 1)["problems"], &reasons);
    target.refused(&create, &reasons);
    assert_eq!(target.ok("link list"), json!([]));

    target.ok(&format!("{create} --exclude-topic used --exclude-topic wider"));
    target.mirrors("l", "empty", log(0..1, "0:a")).await;
    source.edit(|it| _ = it.topic("later").write("a b"));
    target.reports("l", "problems", &["topic later: a topic of this name exists here"]).await;
    for topic in ["used", "later"] {
        assert_eq!(target.read(topic).await, log(0..1, "0:own"));
    }
    target.refused(&create, &["link l already exists"]);
    target.refused(
        &format!("link create second --source {} --topic empty", source.address),
        &["mirror of link l"],
    );
    target.ok("topic delete --yes later");
    target.mirrors("l", "later", log(0..2, "0:a 1:b")).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_in_flags_and_files_are_named() {
    let (source, target) = (Source::start(|it| _ = it.topic("t")), Server::start().await);
    let create = format!("link create l --source {}", source.address);
    let sasl = "security.protocol=SASL_PLAINTEXT";
    let files: [(&[u8], &str); 6] = [
        (b"security.protocol=TLS", "security.protocol"),
        (b"security.protocol=SSL\nssl.truststore.location=absent.jks", "absent.jks"),
        (sasl.as_bytes(), "Kerberos"),
        (&format!("{sasl}\nsasl.mechanism=PLAIN").into_bytes(), "sasl.jaas.config is not set"),
        (
            &format!("{sasl}\nsasl.mechanism=PLAIN\nsasl.jaas.config=password=\"pl4nted")
                .into_bytes(),
            "sasl.jaas.config",
        ),
        (b"acl.sync.ms=5", "between 100 and 3600000"),
    ];
    for (content, reason) in files {
        fs::write(target.directory.join("source.properties"), content).unwrap();
        let output = target
            .command(&format!("{create} --source-config source.properties"))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(matches!(output.status.code(), Some(1 | 2)) && !said.contains("pl4nted"), "{said}");
        assert_names(&said, &[reason]);
    }
    for (line, code, reason) in [
        ("link create l".to_owned(), 2, "--source HOST:PORT"),
        ("link create l --source 127.0.0.1:port".to_owned(), 1, "HOST:PORT"),
        (format!("link create a/b --source {}", source.address), 1, "invalid link name"),
        (format!("{create} --source-config absent.properties"), 2, "absent.properties"),
        (format!("{create} --source-config data"), 2, "--source-config"),
        (format!("{create} --config acl.sync.enabled=true"), 2, "did you mean acl.sync.enable?"),
        (format!("{create} --config acl.sync.enable"), 2, "KEY=VALUE"),
        (format!("{create} --throttle 0"), 2, "a positive size"),
        (format!("{create} --topic t.*x"), 1, "neither a name nor a prefix"),
        (format!("{create} --topic absent"), 1, "matches no topic"),
        ("link describe absent".to_owned(), 1, "there is no link"),
        ("link failover absent".to_owned(), 1, "there is no link"),
    ] {
        assert_names(&target.run(&line, code).1, &[reason]);
    }
    assert_eq!(target.ok("link list"), json!([]));

    // A consumer's file, as Windows saves it.
    let properties =
        format!("\u{feff}bootstrap.servers={}\r\ngroup.id=billing\r\n", source.address);
    fs::write(target.directory.join("source.properties"), properties).unwrap();
    let plan = target.ok("link create l --source-config source.properties");
    assert_names(&plan["warnings"], &["no effect: group.id"]);
    for command in ["pause", "resume", "promote", "failover", "rollback", "verify"] {
        target
            .refused(&format!("link {command} l --topic absent"), &["link l has no mirror topic"]);
    }
    target.refused("mirror resync absent", &["is not a mirror topic"]);
    assert_names(&target.run("link alter l", 2).1, &["give a setting"]);
    assert_eq!(target.view("l")["state"], "ACTIVE");
    target.finish();
}

/// If the empty trust store were accepted, the link would trust the system's certificate
/// authorities instead.
#[tokio::test(flavor = "multi_thread")]
async fn a_trust_store_without_a_certificate_is_refused() {
    let target = Server::start().await;
    let properties =
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.certificates=x";
    fs::write(target.directory.join("file"), properties).unwrap();
    let create = format!("link create l --source {} --source-config file", target.address);
    assert_names(&target.run(&create, 2).1, &["ssl.truststore.certificates", "no certificate"]);
}
