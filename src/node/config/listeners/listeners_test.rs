//! Tests of listener and role settings as operators write them, including common mistakes.

use super::*;
use crate::config::Config;

const COMBINED: &str = "process.roles=broker,controller;controller.listener.names=C;\
    controller.quorum.voters=1@127.0.0.1:2;listeners=A://127.0.0.1:1,C://127.0.0.1:2;\
    inter.broker.listener.name=A;listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT";
const OPEN: &str = "allow.unauthenticated.listeners=true";

/// Loads a configuration from `key=value` settings separated by semicolons. Later settings
/// override earlier ones.
fn config(settings: &str) -> Result<Config, String> {
    let pairs =
        ["node.id=1"].into_iter().chain(settings.split(';')).filter_map(|it| it.split_once('='));
    let pairs: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Config::load(None, &pairs).map_err(|problems| problems.to_string())
}

fn load(settings: &str) -> Topology {
    config(settings).unwrap().listeners.topology
}

fn shown(listener: &NamedListener) -> String {
    format!("{} {} {}", listener.name, listener.addresses.bind, listener.addresses.advertised)
}

#[test]
fn each_listener_has_its_own_advertised_address() {
    let topology = load(&format!(
        "{COMBINED};{OPEN};listeners= c://:2 , a://[::]:1,B://:3,;\
         advertised.listeners=A://[2001:db8::1]:11,b://:13,C://localhost:2"
    ));
    let machine = address::machine_name().unwrap();
    let clients: Vec<_> = topology.clients.iter().map(shown).collect();
    assert_eq!(clients, ["A [::]:1 [2001:db8::1]:11".to_owned(), format!("B :3 {machine}:13")]);
    assert_eq!(shown(topology.peer()), "C :2 127.0.0.1:2");
    assert!(topology.admin_may_move && !topology.is_shared(topology.client()));
}

#[test]
fn a_broker_only_node_takes_peers_on_its_inter_broker_listener() {
    let broker =
        format!("{COMBINED};node.id=2;process.roles=broker;listeners=B://[::1]:3,A://127.0.0.1:3");
    let topology = load(&broker);
    assert_eq!(shown(topology.peer()), "A 127.0.0.1:3 127.0.0.1:3");
    assert!(!topology.is_shared(topology.client()));
    let topology = load(&format!("{broker};peer.listener=127.0.0.1:4"));
    assert_eq!(topology.peer().addresses.advertised.port, 4);
    assert!(!topology.clients.iter().any(|listener| topology.is_shared(listener)));
}

#[test]
fn bare_addresses_and_defaults_keep_their_meaning() {
    for (settings, client) in [
        ("", "127.0.0.1:9092 127.0.0.1:9092"),
        (OPEN, "127.0.0.1:9092 127.0.0.1:9092"),
        ("listeners=::1:5", "[::1]:5 [::1]:5"),
        ("advertised.listeners=PLAINTEXT://my_host.:5", "127.0.0.1:9092 my_host.:5"),
        ("listeners=PLAINTEXT://localhost:0;advertised.listeners=a:0", "localhost:0 a:0"),
    ] {
        let topology = load(settings);
        assert_eq!(shown(topology.client()), format!("PLAINTEXT {client}"));
        assert!(!topology.admin_may_move && !topology.quorum.needs_discovery);
    }
    let local = load("broker.id=1;listeners=PLAINTEXT://localhost:5");
    assert_eq!(shown(local.client()), "PLAINTEXT 127.0.0.1:5 localhost:5");
    let old_kafka = load(&format!("{OPEN};broker.id=1;port=5;advertised.host.name=a"));
    assert_eq!(shown(old_kafka.client()), "PLAINTEXT :5 a:5");
}

#[test]
fn what_cannot_be_a_host_is_never_advertised() {
    let addresses = [
        "a",
        "a:",
        "a:-1",
        "a:65536",
        "a b:1",
        "a:1 b:2",
        "a:1,b:2",
        "a:1:2",
        "\"a:1\"",
        "a\\:1",
        "$HOST:1",
        "<host>:1",
        "a/b:1",
        "me@a:1",
        "a..b:1",
        "[::1:1",
        "[::1]",
        "10.0.0.256:1",
        "0.0.0.0:1",
        "0:1",
        "[::]:1",
        "[0:0:0:0:0:0:0:0]:1",
        "PLAINTEXT:/a:1",
        "PLAINTEXT:a:1",
        "://a:1",
        "SSL://a:1",
        "A://a:1,B://a:2",
    ];
    for key in [ADVERTISED_LISTENERS, ADVERTISED_PEER_LISTENER, ADVERTISED_ADMIN_LISTENER] {
        for address in addresses {
            let problems = config(&format!("{key}={address}")).expect_err(address);
            assert!(problems.contains(key), "{address}: {problems}");
        }
    }
}

#[test]
fn contradictions_are_refused_with_the_setting_to_change() {
    for (change, expected) in [
        ("listeners=A://:1,C://:2", OPEN),
        ("listeners=A://[::1]:1,B://192.0.2.1:3,C://[::1]:2", OPEN),
        ("listeners=A://[::1]:1,a://[::1]:3", "two listeners are named A"),
        ("listeners=A://[::1]:2,C://[::1]:2", "both use port 2"),
        ("listeners=A://[::1]:1", "controller.listener.names names C"),
        ("listeners=C://[::1]:2", "no listener for clients"),
        ("listeners=A://[::1]:1,C://[::1]:2,D://[::1]:3", "D has no security protocol"),
        ("listener.security.protocol.map=A:SASL_SSL,C:PLAINTEXT", "SASL_SSL"),
        ("listener.security.protocol.map=A:PLAINTEXT,C:SASL_PLAINTEXT", "SASL_PLAINTEXT"),
        ("listener.security.protocol.map=A:TLS,C:PLAINTEXT", "\"TLS\" is not"),
        ("advertised.listeners=B://a:1", "no such listener"),
        ("inter.broker.listener.name=C", "to one of: A"),
        ("security.inter.broker.protocol=PLAINTEXT", "set only one"),
        ("controller.listener.names=", "name that listener in controller.listener.names"),
        ("controller.quorum.bootstrap.servers=1@a:1", "is not HOST:PORT"),
        ("process.roles=controler", "must be broker, controller or both"),
        ("process.roles=controller", "serves no clients"),
        ("process.roles=broker", "has no controller listener"),
        ("process.roles=broker", "only controllers vote"),
        ("process.roles=broker;controller.quorum.voters=", "the controllers' addresses"),
        ("controller.quorum.voters=1@localhost:1", "is this node's client listener A"),
        ("log.dir=a;log.diir=b", "the similar log.dir is already set"),
        ("node.id=2", "node 2 is not in controller.quorum.voters"),
        ("node.id=2", "add it in this file, which does not make it a voter of a running cluster"),
    ] {
        let problems = config(&format!("{COMBINED};{change}")).expect_err(change);
        assert!(problems.contains(expected), "{change}: {problems}");
    }
}

#[test]
fn a_voter_at_the_port_of_a_wildcard_client_listener_is_refused() {
    for host in ["", "0.0.0.0"] {
        let with = |voters: &str| {
            config(&format!(
                "{COMBINED};{OPEN};listeners=A://{host}:1,C://:2;advertised.listeners=A://outside:11;\
                 controller.quorum.voters={voters}"
            ))
        };
        for voters in ["1@localhost:1", "1@own:1", "1@own:2,2@127.0.0.1:1"] {
            let problems = with(voters).expect_err(voters);
            assert!(problems.contains("is this node's client listener A"), "{problems}");
        }
        with("1@own:2,2@other:1").unwrap();
    }
}

#[test]
fn keys_that_an_image_copies_from_its_own_variables_are_accepted() {
    config("opts=-Da=b;create.topics=orders:1:1").unwrap();
}

#[test]
fn likely_mistakes_are_warned_about() {
    assert_eq!(load(&format!("{COMBINED};logs.dir=log4j")).notes, [""; 0]);
    for (settings, expected) in [
        ("controller.quorum.voters=2@a:1", "127.0.0.1:9092 to clients"),
        ("controller.quorum.voters=2@a:1", "127.0.0.1:9192 to other nodes"),
        ("cluster.id=MkU3OEVBNTcwNTJENDM2Qk", "clients see MkU3OEVBNTcwNTJENDM2Qg"),
    ] {
        let notes = load(settings).notes.join("\n");
        assert!(notes.contains(expected), "{settings}: {notes}");
    }
}

#[test]
fn the_machine_name_is_qualified_by_the_hosts_file() {
    let hosts =
        "127.0.0.1 localhost k-0\n# 192.0.2.1 k-0.old k-0\n192.0.2.2\tk-0.brokers.svc\tk-0\n";
    assert_eq!(address::qualified("k-0", hosts), "k-0.brokers.svc");
    assert_eq!(address::qualified("k", hosts), "k");
}
