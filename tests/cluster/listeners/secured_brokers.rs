//! Dedicated controllers whose files know nothing of the brokers' secured listener, as in Kafka's examples.

use super::deployment::{Deployment, Listener};
use crate::acls::USERS;
use crate::harness::{eventually, kontiki};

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
    let node = nodes.configure(id, "broker", controllers);
    let protocols = "INSIDE:SASL_PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT";
    node.set("listener.security.protocol.map", protocols);
    node.set("sasl.enabled.mechanisms", "PLAIN");
    node.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
    node.set("listener.name.inside.plain.sasl.jaas.config", USERS);
    node.start();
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
