//! Tests topic defaults when a dedicated controller and a broker have different configuration
//! files.

use super::deployment::Deployment;

#[tokio::test]
async fn topics_combine_the_defaults_of_controller_and_broker() {
    let mut nodes = Deployment::new(None);
    let controller = nodes.configure(1, "controller", &[1]);
    controller.set("num.partitions", "3");
    controller.set("min.insync.replicas", "3");
    controller.start();
    let broker = nodes.configure(2, "broker", &[1]);
    broker.set("num.partitions", "5");
    broker.set("log.retention.ms", "-1");
    broker.start();
    nodes.ready(&[1, 2]).await;
    nodes.run(2, "topic create t").await;
    for id in [1, 2] {
        let topic = nodes
            .view(id, "/v1/topics/t", |it| it["configs"]["min.insync.replicas"]["value"] == "3")
            .await;
        assert_eq!(topic["partitions"].as_array().map(Vec::len), Some(3));
        assert_eq!(topic["configs"]["retention.ms"]["value"], "-1", "node {id}");
    }
}
