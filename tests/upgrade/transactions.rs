//! A group member that commits records and offsets in transactions throughout an upgrade. Any error fails the test.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki::client::{Client, Error, NewTopic};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::harness::DEADLINE;
use crate::seed::{TRANSACTION_TIMEOUT, send, wait_for_committed};

/// The name shared by the topic, the group and the transactional id.
const NAME: &str = "transfers";
/// The pause after each committed transaction, which limits the load.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct TransactionLoad {
    stop: oneshot::Sender<()>,
    /// The task that runs the load and returns the number of committed transactions.
    task: JoinHandle<Result<i64, Error>>,
}

impl TransactionLoad {
    pub(crate) async fn start(client: &Client) -> Result<Self, Error> {
        client.admin().create_topic(NewTopic::new(NAME)).await?;
        let mut producer = client.transactional(NAME, TRANSACTION_TIMEOUT).await?;
        let mut member = client.member(NAME, NAME, DEADLINE).await?;
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut count = 0;
            while stopped.try_recv().is_err() {
                assert!(member.heartbeat().await?, "the group lost its generation");
                send(&mut producer, NAME, "aborted").await?;
                producer.abort().await?;
                send(&mut producer, NAME, &count.to_string()).await?;
                count += 1;
                producer.commit_offsets(&member, &BTreeMap::from([(0, count)])).await?;
                producer.commit().await?;
                tokio::time::sleep(PAUSE).await;
            }
            assert_eq!(member.committed().await?, BTreeMap::from([(0, count)]));
            Ok(count)
        });
        Ok(Self { stop, task })
    }

    /// Stops the transactional workload, checks that the topic has each committed record exactly once, and returns the
    /// number of records.
    pub(crate) async fn check(self, client: &Client) -> Result<i64, Error> {
        // A task that has ended already reports its error below.
        let _ = self.stop.send(());
        let count = self.task.await.expect("the load does not panic")?;
        let values: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        wait_for_committed(client, NAME, &values).await;
        Ok(count)
    }
}
