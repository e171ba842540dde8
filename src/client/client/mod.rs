//! The async Rust client, over the native protocol on the clients port, or over Kafka's.
//!
//! [`Client`] finds the cluster through any of its bootstrap addresses and keeps one connection per broker, with many
//! calls in flight. [`Producer`] batches, retries and never duplicates or reorders; [`Consumer`] reads partitions from
//! their leaders; [`Admin`] manages topics and tells how the cluster is. The CLI, the examples and the tests use it.
//!
//! Invariant: a write whose reply did not arrive is sent again only under the same producer id and sequence, so that
//! the broker can tell that it has it.
//!
//! ```no_run
//! use kontiki_client::{Client, ConsumerConfig, NewTopic, ProducerConfig, Record, StartAt};
//!
//! # async fn example() -> Result<(), kontiki_client::Error> {
//! let client = Client::connect(&["127.0.0.1:9092"]).await?;
//! client.admin().create_topic(NewTopic::new("greetings")).await?;
//!
//! let producer = client.producer(ProducerConfig::default());
//! let delivery = producer.send(Record::to("greetings").key("en").value("hello")).await?;
//! println!("at offset {}", delivery.await?.offset);
//!
//! let mut consumer = client.consumer(ConsumerConfig::default());
//! consumer.assign_topic("greetings", StartAt::Earliest).await?;
//! let chunk = consumer.next().await?;
//! println!("{} records", chunk.records.len());
//! # Ok(())
//! # }
//! ```

mod admin;
mod config;
mod consumer;
pub mod coordinators;
mod decode;
mod error;
mod exchange;
#[cfg(test)]
mod exchange_test;
pub mod group_consumer;
mod group_types;
mod groups;
mod kafka;
mod log_reader;
mod member;
mod metadata;
pub mod moment;
mod offsets;
mod operations;
#[cfg(test)]
mod outage_test;
mod partitioner;
mod places;
mod producer;
#[cfg(test)]
mod restart_test;
mod retry;
#[cfg(test)]
mod scripted_test;
mod security;
mod security_admin;
pub mod share;
pub mod share_groups;
pub mod subscriber;
mod tools;
mod transaction_watch;
mod transactions;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use admin::unexpected;
pub use admin::{Admin, NewTopic};
pub use config::{Acks, ClientConfig, ConsumerConfig, ProducerConfig, Protocol};
pub use consumer::{ConsumedRecord, Consumer, FetchedChunk, StartAt};
pub use error::Error;
pub use groups::{GroupMember, GroupView};
pub use kafka::connection::{KafkaConnection, decode_fetched, decode_records};
pub use log_reader::{LogRead, LogReader};
pub use member::Member;
pub use metadata::ClusterView;
pub use partitioner::partition_of_key;
pub use producer::Observer;
pub use producer::{Delivered, Delivery, Producer, Record};
pub use security::{InvalidSecurity, Security};
pub use transaction_watch::{TransactionState, TransactionWatch};
pub use transactions::MultiPartitionTransactions;
pub use transactions::TransactionalProducer;

pub use crate::protocol::native::{OffsetQuery, ReadReplicaRequest, ReplicaRange};
pub use crate::record::Compression;

use self::metadata::Cluster;
use crate::net::Connector;
use crate::protocol::native::{ListedOffset, TopicView};

/// A connection to a cluster. Cheap to clone; everything that it makes shares its connections and what it knows.
#[derive(Debug, Clone)]
pub struct Client {
    cluster: Arc<Cluster>,
}

impl Client {
    /// Finds the cluster through any of these `HOST:PORT` addresses.
    pub async fn connect<A: AsRef<str>>(addresses: &[A]) -> Result<Self, Error> {
        Self::connect_with(ClientConfig::new(addresses)?).await
    }

    /// As [`Client::connect`]. Where nobody listens at any address it fails, but not at once: a node that starts is waited
    /// for, up to three seconds.
    pub async fn connect_with(config: ClientConfig) -> Result<Self, Error> {
        let cluster = Arc::new(Cluster::new(config));
        cluster.refresh(&cluster.view()).await?;
        Ok(Self { cluster })
    }

    /// A new producer with its own batches and producer id.
    pub fn producer(&self, config: ProducerConfig) -> Producer {
        Producer::new(self.cluster.clone(), config)
    }

    /// A new consumer, without partitions.
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        Consumer::new(self.cluster.clone(), config)
    }

    pub fn admin(&self) -> Admin {
        Admin::new(self.cluster.clone())
    }

    /// A topic as the client last heard of it. [`Admin::describe_topic`] asks anew.
    pub async fn topic(&self, name: &str) -> Result<Arc<TopicView>, Error> {
        self.cluster.topic(name).await
    }

    /// Asks the leader of each partition of a topic for an offset.
    pub async fn offsets(
        &self,
        topic: &str,
        query: OffsetQuery,
    ) -> Result<BTreeMap<i32, ListedOffset>, Error> {
        let view = self.cluster.topic(topic).await?;
        let partitions: Vec<i32> = view.partitions.iter().map(|p| p.partition).collect();
        self.cluster.list_offsets(topic, &partitions, query).await
    }
}

#[doc(hidden)]
impl Client {
    /// A client that connects through `connector` when it is first used.
    pub fn over(config: ClientConfig, connector: Connector) -> Self {
        Self { cluster: Arc::new(Cluster::over(config, connector)) }
    }

    /// For tests of what takes a client but does not use it.
    #[cfg(any(test, feature = "testing"))]
    pub fn of_nobody() -> Self {
        let config = ClientConfig::new(&["127.0.0.1:1"]).expect("an address");
        Self { cluster: Arc::new(Cluster::new(config)) }
    }
}
