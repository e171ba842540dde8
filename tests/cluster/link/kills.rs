//! Tests kills of the mirror cluster's brokers and of link commands at critical moments.

use std::process::{Child, Stdio};

use serde_json::json;

use super::batches::plain;
use super::scripted::{Fault, Source, Step};
use super::site::{Broker, Server, assert_names, becomes, log};
use crate::harness::Cluster;

/// Flags of `link create` with sync intervals so long that only a command makes the link reread the source's
/// ACLs and offsets.
const RARELY: &str = "--config consumer.offset.sync.ms=3600000 --config acl.sync.ms=3600000";

/// A `kontiki` command that runs in the background during a test.
struct Running(Child);

impl Running {
    fn promotion(broker: &Broker, link: &str) -> Self {
        let mut command = broker.command(&format!("link promote {link} --fence-source"));
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Creates a source topic and a link, both called `name`. The source then gets two more records, and a group
/// offset that is not yet copied.
async fn linked(target: &Broker, name: &'static str) -> Source {
    let source = Source::start(|it| _ = it.topic(name).write("a"));
    target.ok(&format!("link create {name} --source {} {RARELY}", source.address));
    target.mirrors(name, name, log(0..1, "0:a")).await;
    source.edit(|it| {
        it.topic(name).write("b c");
        it.offsets.insert(("g", name), 2);
    });
    source
}

/// Starts a promotion and lets it advance through `steps`, leaving it blocked at the last one.
async fn promote_until(target: &Broker, link: &str, source: &Source, steps: &[Step]) -> Running {
    source.hold(Some(steps[0]));
    let promotion = Running::promotion(target, link);
    source.holds_a_request().await;
    for step in &steps[1..] {
        source.hold(Some(*step));
        source.holds_a_request().await;
    }
    promotion
}

async fn assert_promoted(target: &Broker, name: &str, source: &Source) {
    let mirror = target.mirror_has(name, name, json!({ "state": "STOPPED" })).await;
    assert_eq!(mirror["cut_over_offset"], 3, "{name}");
    assert!(source.edit(|it| it.fenced.iter().any(|it| it == name)), "{name}");
    assert_eq!(target.committed("g", name).await, Some(2), "{name}");
    target.write(name, "d").await;
    assert_eq!(target.read(name).await, log(0..4, "0:a 1:b 2:c 3:d"), "{name}");
}

/// Uses one link per step, so that each promotion is blocked at a different step when the commands and the
/// broker are killed.
#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_that_is_killed_at_any_step_can_be_repeated() {
    const STEPS: [(&str, &[Step]); 5] = [
        ("fencing", &[Step::Fence]),
        ("waiting", &[Step::ReadEnds]),
        ("syncing", &[Step::Fence, Step::ReadAcls]),
        ("synced", &[Step::Fence, Step::ReadAcls, Step::ReadEnds]),
        ("stopped", &[Step::Fence, Step::ReadAcls, Step::ReadEnds]),
    ];
    let mut target = Server::start().await;
    let running = STEPS.map(|(name, steps)| {
        let target = Broker::clone(&target);
        tokio::spawn(async move {
            let source = linked(&target, name).await;
            let promotion = promote_until(&target, name, &source, steps).await;
            while name == "stopped" && target.view(name)["state"] != "STOPPED" {
                source.hold(Some(Step::ReadEnds));
                source.holds_a_request().await;
            }
            drop(promotion);
            (name, source)
        })
    });
    let mut sources = Vec::new();
    for task in running {
        sources.push(task.await.unwrap());
    }
    target.node.kill();
    sources.iter().for_each(|(_, source)| source.hold(None));
    target.launch().await;

    for (name, _) in &sources {
        let state = if *name == "stopped" { "STOPPED" } else { "ACTIVE" };
        target.mirror_has(name, name, json!({ "state": state, "end_offset": 3 })).await;
        assert!(state == "STOPPED" || target.produce(name, &plain("x")).is_err(), "{name}");
    }
    std::thread::scope(|scope| {
        let broker: &Broker = &target;
        for (name, _) in &sources {
            scope.spawn(move || broker.ok(&format!("link promote {name} --fence-source")));
        }
    });
    for (name, source) in &sources {
        assert_promoted(&target, name, source).await;
    }
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_over_whose_leader_is_killed_waits_for_it_and_can_be_repeated() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    let target = Broker::of(&cluster, 1);
    // An empty topic is adopted with its one replica, which must not be on the broker that commands ask.
    target.ok("topic create t --assign 0=3");
    let source = linked(&target, "t").await;
    let mut promotion =
        promote_until(&target, "t", &source, &[Step::Fence, Step::ReadAcls, Step::ReadEnds]).await;
    cluster.kill(3);
    source.hold(None);
    // The command has seen the leader in step with the source, unless this machine was too slow for its time limits.
    becomes("the command", true, async || {
        promotion.0.try_wait().unwrap().is_some() || target.view("t")["state"] == "PENDING_STOPPED"
    })
    .await;
    drop(promotion);
    assert_eq!(target.mirror("t", "t")["cut_over_offset"], json!(null));

    cluster.restart(3).await;
    target.ok("link promote t --fence-source");
    assert_promoted(&target, "t", &source).await;
    cluster.finish();
}

/// The mirror's new leader has never fetched from the source's old leader, and must detect the divergence
/// even if the source's log has grown again.
#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_election_at_the_source_is_found_by_a_new_leader_here() {
    const TOPICS: [&str; 3] = ["clean", "longer", "shorter"];
    let source = Source::start(|it| {
        TOPICS.iter().for_each(|name| _ = it.topic(name).elect(4).write("a b c"))
    });
    let mut cluster = Cluster::start().await;
    for topic in TOPICS {
        Broker::of(&cluster, 1).ok(&format!("topic create {topic} --assign 0=1,2,3"));
    }
    Broker::of(&cluster, 1).link("l", &source.address);
    Broker::of(&cluster, 1).ok("link describe l --wait");

    source.edit(|it| it.fault = Some(Fault::Hangup));
    cluster.kill(1);
    source.edit(|it| {
        it.topic("clean").elect(5).write("d");
        it.topic("longer").elect_uncleanly(5, 1).write("x y z");
        it.topic("shorter").elect_uncleanly(5, 2);
        it.fault = None;
    });
    let target = Broker::of(&cluster, 2);
    target.mirrors("l", "clean", log(0..4, "0:a 1:b 2:c 3:d")).await;
    for topic in ["longer", "shorter"] {
        let mirror = target.mirror_has("l", topic, json!({ "state": "FAILED" })).await;
        assert_names(
            &mirror,
            &["lost records below offset 3", &format!("`kontiki mirror resync {topic}`")],
        );
        assert_eq!(target.read(topic).await, log(0..3, "0:a 1:b 2:c"));
    }

    cluster.restart(1).await;
    target.ok("mirror resync longer");
    target.mirrors("l", "longer", log(0..4, "0:a 1:x 2:y 3:z")).await;
    for id in cluster.ids() {
        let logs = cluster.directory().join(format!("node-{id}/logs"));
        let is_set_aside = |name: String| name.starts_with("longer-0") && name.ends_with("-stray");
        becomes(&format!("the old log of node {id}"), true, async || {
            logs.read_dir()
                .unwrap()
                .any(|it| is_set_aside(it.unwrap().file_name().into_string().unwrap()))
        })
        .await;
    }
    cluster.expect_errors("mirror stopped");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_leaves_a_broker_that_hangs_while_it_asks_the_source() {
    let (mut cluster, source) = (Cluster::start().await, Source::start(|it| _ = it.topic("t")));
    source.hold(Some(Step::ReadAcls));
    let line = format!("link create l --source {} --dry-run", source.address);
    let mut running =
        Running(Broker::of(&cluster, 2).command(&line).stdout(Stdio::null()).spawn().unwrap());
    source.holds_a_request().await;
    cluster.pause(1);
    source.hold(None);
    becomes("the exit code", Some(0), async || running.0.try_wait().unwrap()?.code()).await;
}
