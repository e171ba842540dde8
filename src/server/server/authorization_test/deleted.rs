//! Tests that a deleted topic is hidden from every Kafka API.

use super::kafka::ask_about;
use super::*;
use crate::metadata::deleted::hidden_name;
use crate::protocol::kafka::Api;

/// Starts a broker, and deletes its topic `t`. Returns the id of that topic.
async fn with_deleted_topic() -> (Fixture, TopicId) {
    let fixture = Fixture::start().await;
    fixture.load_coordinators().await;
    let id = fixture.topic("t").await;
    let delete = message!(DeleteTopicsRequest, topic_names: vec!["t".into()], timeout_ms: 60_000);
    assert_eq!(codes(fixture.kafka(5, &delete).await), [0]);
    (fixture, id)
}

#[tokio::test]
async fn every_api_answers_for_a_deleted_topic_as_for_one_that_never_existed() {
    // Two brokers, because some requests change what the next one gets.
    let (first, deleted) = with_deleted_topic().await;
    let (second, _) = with_deleted_topic().await;
    let unknown = crate::types::Uuid([7; 16]);
    for &api in Api::ALL {
        for version in api.served() {
            assert_eq!(
                ask_about(&first, api, version, &hidden_name(deleted), deleted).await,
                ask_about(&second, api, version, &hidden_name(unknown), unknown).await,
                "{api:?} v{version}"
            );
        }
    }
    assert!(first.broker().image().any_topic(&hidden_name(deleted)).unwrap().is_deleted());
}
