//! Tests the command lines and example programs of old releases against new nodes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command};

use crate::harness::{Cluster, eventually};
use crate::release::Release::{self, Old};
use crate::release::old_program;
use crate::seed::{COMPACTED, GROUP, OPEN_TRANSACTION, TRANSACTIONAL};

pub(crate) async fn check(cluster: &Cluster, old: Release) {
    check_commands(cluster, old);
    if old == Old {
        check_examples(cluster).await;
    }
}

fn check_commands(cluster: &Cluster, old: Release) {
    let bootstrap = &cluster.bootstrap().join(",");
    let file = cluster.directory().join("lines");
    fs::write(&file, "one\ntwo\n").expect("written");
    old.run(bootstrap, "topic create scratch");
    assert!(old.refusal(bootstrap, "topic create scratch").contains("TOPIC_ALREADY_EXISTS"));
    old.run(bootstrap, &format!("produce scratch --file {}", file.display()));
    assert_eq!(old.run(bootstrap, "consume scratch --until-end"), "one\ntwo\n");
    old.run(bootstrap, "partition compare scratch");
    for (line, expected) in [
        ("topic list".to_owned(), "scratch"),
        (format!("topic describe {COMPACTED}"), "compact"),
        ("explain partition scratch 0".to_owned(), "scratch"),
        ("broker list".to_owned(), &cluster.bootstrap()[2]),
        ("quorum status".to_owned(), "voter"),
        (format!("group describe {GROUP}"), COMPACTED),
        (format!("txn describe {OPEN_TRANSACTION}"), TRANSACTIONAL),
    ] {
        let printed = old.run(bootstrap, &line);
        assert!(printed.contains(expected), "`kontiki {line}` printed {printed}");
    }
    old.run(bootstrap, "topic delete scratch");
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn check_examples(cluster: &Cluster) {
    let bootstrap = &cluster.bootstrap()[0];
    let example = |name| {
        let mut command = Command::new(old_program(name));
        command.env("KONTIKI_BOOTSTRAP", bootstrap);
        command
    };
    let produced = example("produce").output().expect("the example starts");
    assert!(produced.status.success(), "{produced:?}");

    let path = cluster.directory().join("consumed");
    let consumer = example("consume").stdout(File::create(&path).expect("created")).spawn();
    let consumer = KillOnDrop(consumer.expect("the example starts"));
    eventually("the old consumer reads every order", || async {
        let text = fs::read_to_string(&path).expect("readable");
        let orders = text.lines().filter_map(|line| line.split_once(": order ")?.1.parse().ok());
        let orders: BTreeSet<u32> = orders.collect();
        if orders.iter().copied().eq(0..10_000) { Ok(()) } else { Err(orders.len().to_string()) }
    })
    .await;
    drop(consumer);
    Old.run(bootstrap, "topic delete orders");
}
