//! Tests dedicated controllers whose configuration lacks the brokers' secured listener, as in Kafka's
//! examples.

use super::deployment::{Deployment, Listener};
use crate::acls::USERS;
use crate::harness::{Node, eventually, kontiki};

const CONTROLLERS: [u16; 3] = [1, 2, 3];
const BROKERS: [u16; 2] = [4, 5];

/// Runs a command as the brokers' own user until it succeeds, with `hello` as its input.
async fn run(nodes: &Deployment, line: &str) -> String {
    let config = nodes.data(4).with_extension("properties");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password=secret";
    let input = nodes.data(4).with_extension("input");
    std::fs::write(&config, login).and(std::fs::write(&input, "hello\n")).expect("written");
    eventually(line, || async {
        let mut command = kontiki();
        command.args(line.split(' ')).arg("--command-config").arg(&config);
        command.args(["--bootstrap", &nodes.addresses(&BROKERS, Listener::Inside)]);
        let output =
            command.stdin(std::fs::File::open(&input).expect("there")).output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() { Ok(text) } else { Err(format!("{output:?}")) }
    })
    .await
}

fn start_broker(nodes: &mut Deployment, id: u16, controllers: &[u16]) {
    secure(nodes.configure(id, "broker", controllers)).start();
}

fn secure(node: &mut Node) -> &mut Node {
    let protocols = "INSIDE:SASL_PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT";
    node.set("listener.security.protocol.map", protocols);
    node.set("sasl.enabled.mechanisms", "PLAIN");
    node.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
    node.set("listener.name.inside.plain.sasl.jaas.config", USERS);
    node
}

fn start_controller(nodes: &mut Deployment, id: u16, controllers: &[u16]) {
    let node = nodes.configure(id, "controller", controllers);
    node.set("listener.security.protocol.map", "CONTROLLER:PLAINTEXT");
    node.set("inter.broker.listener.name", "");
    node.start();
}

#[tokio::test]
async fn a_new_broker_reaches_a_controller_that_its_file_does_not_list() {
    let mut nodes = Deployment::new(None);
    start_controller(&mut nodes, 1, &[1]);
    start_broker(&mut nodes, 4, &[1]);
    nodes.ready(&[1, 4]).await;
    start_controller(&mut nodes, 2, &[1]);
    run(&nodes, "quorum add 2").await;
    run(&nodes, "quorum transfer 2").await;
    start_broker(&mut nodes, 5, &[1]);
    nodes.ready(&[5]).await;
}

#[tokio::test]
async fn controllers_need_no_credentials_for_the_brokers() {
    let mut nodes = Deployment::new(None);
    for id in BROKERS {
        start_broker(&mut nodes, id, &CONTROLLERS);
    }
    for id in CONTROLLERS {
        start_controller(&mut nodes, id, &CONTROLLERS);
    }
    nodes.ready(&[1, 2, 3, 4, 5]).await;
    run(&nodes, "topic create t --assign 0=4,5 --if-not-exists").await;
    run(&nodes, "produce t").await;

    // Each controller is replaced once, so the last active one has connections from after its start.
    for id in CONTROLLERS {
        nodes.node(id).kill();
        run(&nodes, &format!("topic create after-{id} --partitions 1 --if-not-exists")).await;
        nodes.node(id).start();
        nodes.ready(&[id]).await;
    }
    run(&nodes, "cluster status").await;
    nodes.node(4).kill();
    assert!(run(&nodes, "consume t --until-end").await.contains("hello"));
    eventually("a probe finds the broker dead", || {
        let logs = CONTROLLERS.map(|id| nodes.node(id).log()).concat();
        let is_found =
            logs.lines().any(|it| it.contains("node_id=4") && it.contains("its process is gone"));
        async move { if is_found { Ok(()) } else { Err(logs) } }
    })
    .await;
    nodes.node(4).start();
    run(&nodes, "cluster status").await;

    run(&nodes, "topic create uneven --assign 0=4 --assign 1=4 --if-not-exists").await;
    run(&nodes, "cluster balance --continuous on --interval 1s").await;
    nodes.logs(4, "balancing the cluster").await;
}

/// `advertised.listeners` with an inter-broker port on which nothing listens.
fn with_wrong_port(nodes: &Deployment, id: u16) -> String {
    let outside = nodes.address(id, Listener::Outside);
    format!("OUTSIDE://{outside},INSIDE://{}", nodes.address(id, Listener::Controller))
}

#[tokio::test]
async fn a_wrong_inter_broker_address_or_password_is_unhealthy() {
    let mut nodes = Deployment::new(None);
    start_controller(&mut nodes, 1, &[1]);
    start_broker(&mut nodes, 4, &[1]);
    for (id, key, value) in [
        (5, "advertised.listeners", with_wrong_port(&nodes, 5)),
        (6, "listener.name.inside.plain.sasl.jaas.config", USERS.replace("secret", "other")),
    ] {
        secure(nodes.configure(id, "broker", &[1])).set(key, &value);
        nodes.node(id).start();
    }
    nodes.ready(&[4, 5, 6]).await;
    // On this listener, the command itself reaches every broker.
    let bootstrap = nodes.address(5, Listener::Outside);
    eventually("both brokers are named", || async {
        let arguments = ["cluster", "status", "--bootstrap", &bootstrap];
        let output = kontiki().args(arguments).output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let are_named =
            [5, 6].iter().all(|id| text.contains(&format!("cannot connect to broker {id}")));
        if are_named && output.status.code() == Some(10) { Ok(()) } else { Err(text) }
    })
    .await;
}

#[tokio::test]
async fn a_broker_with_a_wrong_inter_broker_address_or_password_is_not_ready() {
    let mut nodes = Deployment::new(None);
    start_controller(&mut nodes, 1, &[1]);
    start_broker(&mut nodes, 4, &[1]);
    start_broker(&mut nodes, 5, &[1]);
    nodes.ready(&[4, 5]).await;
    let password = USERS.replace("secret", "other");
    for (key, value, words) in [
        ("advertised.listeners", with_wrong_port(&nodes, 6), "cannot replicate from it"),
        ("listener.name.inside.plain.sasl.jaas.config", password, "cannot replicate from"),
    ] {
        secure(nodes.configure(6, "broker", &[1])).set(key, &value);
        nodes.node(6).start();
        eventually(words, || async {
            let answer = nodes.get(6, "/readyz");
            let is_named = answer.as_ref().is_err_and(|it| it.contains(words));
            is_named.then_some(()).ok_or(format!("{answer:?}"))
        })
        .await;
        for id in [1, 6] {
            nodes.view(id, "/v1/health", |it| it["problems"].to_string().contains("node 6")).await;
        }
        nodes.ready(&[4, 5]).await;
        nodes.node(6).kill();
    }
    start_broker(&mut nodes, 6, &[1]);
    nodes.ready(&[6]).await;
}

#[tokio::test]
async fn a_broker_that_gets_no_metadata_names_its_address() {
    let mut nodes = Deployment::new(None);
    start_controller(&mut nodes, 1, &[1]);
    let advertised = with_wrong_port(&nodes, 4);
    nodes.configure(4, "broker", &[1]).set("advertised.listeners", &advertised);
    nodes.node(4).start();
    let reason = format!("metadata has not arrived at {}", nodes.address(4, Listener::Controller));
    eventually(&reason, || async {
        let refusal = nodes.get(4, "/readyz").expect_err("it is not ready");
        if refusal.contains(&reason) { Ok(()) } else { Err(refusal) }
    })
    .await;
}

#[tokio::test]
async fn a_late_voter_is_not_taken_for_one_that_disagrees() {
    let mut nodes = Deployment::new(None);
    start_controller(&mut nodes, 1, &CONTROLLERS);
    nodes.logs(1, "waiting to form or join a cluster").await;
    start_controller(&mut nodes, 2, &CONTROLLERS);
    start_controller(&mut nodes, 3, &CONTROLLERS);
    nodes.ready(&CONTROLLERS).await;
    let logs = CONTROLLERS.map(|id| nodes.node(id).log()).concat();
    for text in ["has not agreed", "is still looking"] {
        assert!(!logs.lines().any(|it| it.contains("WARN") && it.contains(text)), "{logs}");
    }
}
