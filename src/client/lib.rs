//! The Rust client of Kontiki, a Kafka-compatible replicated log.
//!
//! [`Client`] finds the cluster through any of its bootstrap addresses. [`Producer`] batches, retries and never duplicates
//! or reorders; [`Consumer`] reads partitions from their leaders; [`Admin`] manages topics.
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

// For Kontiki's other crates. It has no stable interface.
#[doc(hidden)]
pub mod client;

use kontiki_control::{controller, metadata};
#[doc(hidden)]
pub use kontiki_net::{self as net, properties};
use kontiki_protocol::{codec, protocol, record, types};
#[doc(hidden)]
pub use kontiki_security as security;

pub use self::protocol::{ErrorCode, Refusal};
pub use self::types::{ConfigResource, HostPort, NodeId, Offset, TimestampMs, TopicPartition};

#[doc(inline)]
pub use self::client::{
    Acks, Admin, Client, ClientConfig, ClusterView, Compression, ConsumedRecord, Consumer,
    ConsumerConfig, Delivered, Delivery, Error, FetchedChunk, GroupMember, GroupView,
    InvalidSecurity, Member, NewTopic, OffsetQuery, Producer, ProducerConfig, Protocol,
    ReadReplicaRequest, Record, ReplicaRange, Security, StartAt, TransactionalProducer,
};
