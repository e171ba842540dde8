//! Kontiki: a replicated commit log that needs nothing beside itself.
//!
//! [`client`] talks to a cluster. [`node`] runs a node inside a program, with the settings of [`config`].

/// The async Rust client, over the native protocol on the clients port, or over Kafka's.
///
/// [`Client`] finds the cluster through any of its bootstrap addresses. [`Producer`] batches, retries and never duplicates
/// or reorders; [`Consumer`] reads partitions from their leaders; [`Admin`] manages topics.
///
/// The crate `kontiki-client` has the same items, and builds without the broker.
///
/// ```no_run
/// use kontiki::client::{Client, ConsumerConfig, NewTopic, ProducerConfig, Record, StartAt};
///
/// # async fn example() -> Result<(), kontiki::client::Error> {
/// let client = Client::connect(&["127.0.0.1:9092"]).await?;
/// client.admin().create_topic(NewTopic::new("greetings")).await?;
///
/// let producer = client.producer(ProducerConfig::default());
/// let delivery = producer.send(Record::to("greetings").key("en").value("hello")).await?;
/// println!("at offset {}", delivery.await?.offset);
///
/// let mut consumer = client.consumer(ConsumerConfig::default());
/// consumer.assign_topic("greetings", StartAt::Earliest).await?;
/// let chunk = consumer.next().await?;
/// println!("{} records", chunk.records.len());
/// # Ok(())
/// # }
/// ```
pub mod client {
    #[doc(inline)]
    pub use kontiki_client::{
        Acks, Admin, Client, ClientConfig, ClusterView, Compression, ConsumedRecord, Consumer,
        ConsumerConfig, Delivered, Delivery, Error, FetchedChunk, GroupMember, GroupView,
        InvalidSecurity, Member, NewTopic, OffsetQuery, Producer, ProducerConfig, Protocol,
        ReadReplicaRequest, Record, ReplicaRange, Security, StartAt, TransactionalProducer,
    };
}

/// The settings of a node.
pub mod config {
    pub use kontiki_node::config::{Config, Problems};
}

/// A node inside a program.
pub mod node {
    pub use kontiki_node::{Error, Node};
}

/// The error codes that Kontiki shares with Kafka.
pub mod protocol {
    pub use kontiki_client::ErrorCode;
}
