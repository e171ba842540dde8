//! Tests that no request makes a node compile a costly regular expression.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{ConsumerGroupHeartbeatRequest, ListTransactionsRequest};

use crate::harness::{kafka, request};
use crate::link::site::{Server, assert_names};

#[tokio::test(flavor = "multi_thread")]
async fn a_short_pattern_with_many_large_classes_is_refused_everywhere() {
    let server = Server::start().await;
    server.ok("topic create t");
    server.commit("other", "t", 0).await;
    let costly = format!("(?i){}", r"\p{Any}".repeat(6));
    for (pattern, code) in
        [(&*costly, ErrorCode::InvalidRegularExpression), (r"(?i)[\w-]+\.\pL+", ErrorCode::None)]
    {
        let heartbeat = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "bWl4ZWQtbWVtYmVyLWlkMQ".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(pattern.to_owned().into()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        assert_eq!(
            kafka::call(&server.address, 1, &heartbeat).error_code,
            code.code(),
            "{pattern}"
        );
        let transactional_id_pattern = Some(pattern.to_owned().into());
        let listing = ListTransactionsRequest { transactional_id_pattern, ..Default::default() };
        assert_eq!(kafka::call(&server.address, 2, &listing).error_code, code.code(), "{pattern}");
    }
    let path = format!(
        "/v1/topics/t/records?regex=true&ignore_case=true&grep={}",
        "%5Cp%7BAny%7D".repeat(6)
    );
    let answer = request(server.admin_port, "GET", &path, None).unwrap();
    assert_eq!(answer.status, 400);
    assert_names(&answer.body, &["large character classes"]);
    server.finish();
}
