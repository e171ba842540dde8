//! Tests of client metrics subscriptions over a socket: a subscription is authorized as part of the cluster, and
//! matches clients by the properties of their connection.

use super::*;
use crate::protocol::kafka::{RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC};
use crate::service::AclOperation::*;

impl Fixture {
    /// Sets a config, or deletes it if the value is empty. Returns the error code.
    async fn set_config(&self, (kind, name): (i8, &str), key: &'static str, value: &str) -> i16 {
        let config = message!(AlterableConfig, name: key.into(), value: Some(value.to_owned().into()), config_operation: value.is_empty().into());
        let resource = message!(AlterConfigsResource, resource_type: kind, resource_name: name.to_owned().into(), configs: vec![config]);
        let request = message!(IncrementalAlterConfigsRequest, resources: vec![resource]);
        self.kafka(1, &request).await.responses[0].error_code
    }

    async fn list_resources(&self, version: i16, types: &[i8]) -> Result<String, i16> {
        let request = message!(ListConfigResourcesRequest, resource_types: types.to_vec());
        let response = self.kafka(version, &request).await;
        let names = response.config_resources.iter();
        let names: Vec<_> =
            names.map(|it| format!("{}:{}", it.resource_type, it.resource_name)).collect();
        if response.error_code == 0 { Ok(names.join(" ")) } else { Err(response.error_code) }
    }
}

const SUBSCRIPTION: (i8, &str) = (RESOURCE_CLIENT_METRICS, "s");

#[tokio::test]
async fn subscriptions_are_configs_of_the_cluster() {
    const STORED_AS: &str = "/client-metrics/s";
    let fixture = Fixture::start().await;
    fixture.topic("t").await;
    assert_eq!(
        fixture.set_config((RESOURCE_GROUP, "g"), "share.delivery.count.limit", "3").await,
        0
    );
    fixture.grant(&[(AlterConfigs, Resource::Topic(STORED_AS))]);
    assert_eq!(fixture.set_config(SUBSCRIPTION, "metrics", "*").await, 31);
    assert_eq!(fixture.set_config((RESOURCE_TOPIC, STORED_AS), "metrics", "*").await, 3);

    fixture.grant(&[(AlterConfigs, CLUSTER), (DescribeConfigs, CLUSTER)]);
    for (key, value, code) in [
        ("metrics", "a, b", 0),
        ("interval.ms", "99", 42),
        ("interval.ms", "soon", 40),
        ("colour", "red", 42),
        ("match", "colour=red", 40),
    ] {
        assert_eq!(fixture.set_config(SUBSCRIPTION, key, value).await, code, "{key}={value}");
    }
    let resource =
        message!(DescribeConfigsResource, resource_type: SUBSCRIPTION.0, resource_name: "s".into());
    let described =
        fixture.kafka(4, &message!(DescribeConfigsRequest, resources: vec![resource])).await;
    let configs = described.results[0].configs.iter();
    let configs: Vec<_> =
        configs.map(|it| (&*it.name, it.value.as_deref().unwrap(), it.config_source)).collect();
    assert_eq!(configs, [("interval.ms", "300000", 5), ("match", "", 5), ("metrics", "a,b", 7)]);

    assert_eq!(fixture.list_resources(1, &[]).await.as_deref(), Ok("32:g 16:s 8:1 4:1 2:t"));
    assert_eq!(fixture.list_resources(1, &[2, 2]).await.as_deref(), Ok("2:t"));
    assert_eq!(fixture.list_resources(0, &[]).await.as_deref(), Ok("16:s"));
    assert_eq!(fixture.list_resources(1, &[2, 64]).await, Err(35));
    assert_eq!(fixture.set_config(SUBSCRIPTION, "metrics", "").await, 0);
    assert_eq!(fixture.list_resources(0, &[]).await.as_deref(), Ok(""));
}

#[tokio::test]
async fn telemetry_is_offered_with_a_subscription_and_matches_the_connection() {
    let fixture = Fixture::start().await;
    let mut stream = TcpStream::connect(fixture.address.to_string()).await.unwrap();
    let hello = message!(ApiVersionsRequest, client_software_name: "mine".into(), client_software_version: "1.2".into());
    let is_offered = async |stream: &mut TcpStream| {
        exchange(stream, 3, &hello).await.unwrap().api_keys.iter().any(|api| api.api_key == 72)
    };
    assert!(!is_offered(&mut stream).await);
    let patterns = format!(
        "client_id=tester,client_software_name=mine,client_software_version=1.*,\
         client_source_address=127.0.0.1,client_source_port={}",
        stream.local_addr().unwrap().port()
    );
    assert_eq!(fixture.set_config(SUBSCRIPTION, "match", &patterns).await, 0);
    assert_eq!(fixture.set_config(SUBSCRIPTION, "metrics", "*").await, 0);
    assert!(is_offered(&mut stream).await);

    let ask = message!(GetTelemetrySubscriptionsRequest);
    let terms = exchange(&mut stream, 0, &ask).await.unwrap();
    assert_eq!(terms.requested_metrics, ["*".into()]);
    assert!(fixture.kafka(0, &ask).await.requested_metrics.is_empty(), "another connection");
    let push = message!(PushTelemetryRequest, client_instance_id: terms.client_instance_id, subscription_id: terms.subscription_id);
    assert_eq!(exchange(&mut stream, 0, &push).await.unwrap().error_code, 0);
}
