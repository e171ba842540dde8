//! Probe writes to one partition at one broker. They never follow a leader change, so they measure the broker and
//! not a client.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;

use crate::client::{Admin, Error, KafkaConnection, Security};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    MetadataRequest, MetadataRequestTopic, ProducePartition, ProduceRequest, ProduceTopic, Records,
};
use crate::record::{BatchBuilder, Compression};
use crate::types::{HostPort, Uuid, time};

/// The value of each probe record, which is larger than a network packet.
const VALUE: [u8; 2048] = [b'.'; 2048];
const BROKER_WAIT_MS: i32 = 2000;
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Client addresses by broker id.
pub(super) async fn brokers(admin: &Admin) -> Result<BTreeMap<i32, HostPort>, Error> {
    let view = admin.describe_cluster().await?;
    Ok(view.brokers.values().map(|it| (it.node_id.0, it.endpoints.client.clone())).collect())
}

#[derive(Debug)]
pub(super) struct Probe {
    address: HostPort,
    security: Security,
    topic: String,
    topic_id: Uuid,
    partition: i32,
    connection: Option<KafkaConnection>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Written {
    pub(super) latency: Duration,
    /// The broker's clock at the append, if the topic uses `LogAppendTime`.
    pub(super) append_time_ms: i64,
}

impl Probe {
    pub(super) fn new(
        address: &HostPort,
        security: &Security,
        topic: &str,
        partition: i32,
    ) -> Self {
        Self {
            address: address.clone(),
            security: security.clone(),
            topic: topic.to_owned(),
            topic_id: Uuid::ZERO,
            partition,
            connection: None,
        }
    }

    /// Writes one record with `acks=all`, without retries. Cancel safe.
    pub(super) async fn write(&mut self) -> Result<Written, ErrorCode> {
        let lost = |_| ErrorCode::NetworkException;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => KafkaConnection::open(&self.address, &self.security, ANSWER_MAX)
                .await
                .map_err(lost)?,
        };
        if self.topic_id == Uuid::ZERO {
            let name = Some(self.topic.clone().into());
            let request = MetadataRequest {
                topics: Some(vec![MetadataRequestTopic { topic_id: Uuid::ZERO, name }]),
                allow_auto_topic_creation: false,
                ..MetadataRequest::default()
            };
            let response = connection.call(&request, ANSWER_MAX).await.map_err(lost)?;
            self.topic_id = response.topics.first().map_or(Uuid::ZERO, |it| it.topic_id);
        }
        let (request, began) = (self.request(), time::now());
        let response = connection.call(&request, ANSWER_MAX).await.map_err(lost)?;
        self.connection = Some(connection);
        let row = response.responses.first().and_then(|it| it.partition_responses.first());
        let row = row.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match row.error_code {
            0 => Ok(Written { latency: began.elapsed(), append_time_ms: row.log_append_time_ms }),
            code => Err(ErrorCode::from_code(code)),
        }
    }

    fn request(&self) -> ProduceRequest {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(time::wall_ms(), Some(b"probe"), Some(&VALUE), &[]);
        let records = Records::Bytes(BytesMut::from(&batch.build()[..]));
        let topic = ProduceTopic {
            name: self.topic.clone().into(),
            topic_id: self.topic_id,
            partition_data: vec![ProducePartition { index: self.partition, records }],
        };
        ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: BROKER_WAIT_MS,
            topic_data: vec![topic],
        }
    }
}
