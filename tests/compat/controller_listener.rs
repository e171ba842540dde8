//! Tests Kafka's admin clients on controller listeners, as with `--bootstrap-controller`.

use kontiki_protocol::protocol::kafka::*;

use crate::quorum::{DEDICATED, describe_request};
use crate::wire::{Connection, Server, api_versions};

const DENIED: i16 = 31;
const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

fn controllers() -> DescribeClusterRequest {
    DescribeClusterRequest { endpoint_type: ENDPOINT_CONTROLLERS, ..Default::default() }
}

fn expect_refusal<Q: Request>(mut connection: Connection, version: i16, request: &Q) {
    connection.send(version, request);
    assert!(connection.ends_without_answer());
}

#[test]
fn combined_and_dedicated_controllers_serve_admin_requests_only() {
    let one = Server::start();
    let two = one.add_node(DEDICATED);
    let _three = one.add_node(&[("node.id", "3"), ("process.roles", "broker")]);
    let expected = [(1, &one), (2, &two)].map(|(id, it)| (id, it.endpoints().peer.port.into()));
    for (id, node) in [("1", &one), ("2", &two)] {
        let mut controller = node.connect_to_controller();
        let versions = controller.call(4, &api_versions());
        let lists = |api: Api| versions.api_keys.iter().any(|it| it.api_key == api.key());
        assert!(lists(Api::AddRaftVoter) && lists(Api::CreateAcls) && !lists(Api::Metadata));
        let kraft = versions.finalized_features.iter().find(|it| *it.name == *"kraft.version");
        assert_eq!(kraft.map(|it| it.max_version_level), Some(1));

        let cluster = controller.call(2, &controllers());
        let listed = Vec::from_iter(cluster.brokers.iter().map(|it| (it.broker_id, it.port)));
        assert_eq!((cluster.error_code, cluster.controller_id, listed), (0, 1, expected.into()));
        let brokers = controller.call(2, &DescribeClusterRequest::default());
        assert_eq!(brokers.error_code, MISMATCHED_ENDPOINT_TYPE);

        let resource = DescribeConfigsResource {
            resource_type: RESOURCE_BROKER,
            resource_name: id.into(),
            configuration_keys: Some(vec!["node.id".into()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        assert_eq!(controller.call(4, &request).results[0].configs[0].value.as_deref(), Some(id));
        expect_refusal(controller, 12, &MetadataRequest::default());
    }
    assert_eq!(one.connect().call(2, &controllers()).error_code, MISMATCHED_ENDPOINT_TYPE);
}

#[test]
fn clients_log_in_and_are_authorized() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
                password=\"n\" user_node=\"n\" user_admin=\"a\" user_alice=\"b\";";
    let server = Server::start_with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("peer.listener", ""),
        ("controller.listener.names", "CONTROLLER"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.controller.plain.sasl.jaas.config", jaas),
        ("peer.principals", "User:node"),
        ("super.users", "User:admin"),
        AUTHORIZER,
    ]);
    let log_in = |message: &'static str| {
        let mut connection = server.connect_to_controller();
        connection.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
        let login = connection.call(2, &SaslAuthenticateRequest { auth_bytes: message.into() });
        (connection, login.error_code)
    };
    expect_refusal(server.connect_to_controller(), 2, &describe_request());
    assert_eq!(log_in("\0admin\0wrong").1, 58);

    let (mut alice, mut admin) = (log_in("\0alice\0b").0, log_in("\0admin\0a").0);
    assert_eq!(alice.call(2, &describe_request()).error_code, DENIED);
    let describe_cluster = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 8,
        permission_type: 3,
        ..Default::default()
    };
    let grant = CreateAclsRequest { creations: vec![describe_cluster] };
    assert_eq!(alice.call(3, &grant).results[0].error_code, DENIED);
    assert_eq!(admin.call(3, &grant).results[0].error_code, 0);
    assert_eq!(alice.call(2, &describe_request()).error_code, 0);
    // As in Kafka, listing the controllers needs Alter.
    assert_eq!(alice.call(2, &controllers()).error_code, DENIED);
    assert_eq!(admin.call(2, &controllers()).error_code, 0);
}

#[test]
fn a_controller_without_the_authorizer_of_the_brokers_serves_no_client() {
    let one = Server::start_with(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
    let two = one.add_node(DEDICATED);
    expect_refusal(two.connect_to_controller(), 4, &api_versions());
    assert_eq!(one.connect_to_controller().call(2, &describe_request()).error_code, 0);
}
