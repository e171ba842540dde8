//! Tests the producer against a broker that no longer recognises a batch whose response was lost.

use super::scripted_test::{Answer, DOUBT, POISON, TOPIC, World, brokers, tiny_batches, values};
use super::{Error, Record};
use crate::types::Offset;

/// A scripted broker restart after which, as in Apache Kafka, only the last batch of each producer is remembered.
#[derive(Debug, Clone, Copy)]
pub(super) struct Restart {
    /// The number of batches that the broker receives before the restart and does not answer.
    received: usize,
    /// How many of the batches that the restart leaves unanswered, counted from the first, the fake broker still
    /// appends to its log.
    appended: usize,
    /// The number of records from other producers that the fake broker puts before each batch that it appends without
    /// answering.
    foreign: Offset,
}

impl World {
    /// Handles a produced batch while a scripted restart is pending. Returns `None` if no restart is pending.
    pub(super) fn interrupt(&mut self, batch: &[u8]) -> Option<Answer> {
        let Restart { received, appended, foreign } = self.restart.take()?;
        if appended > 0 {
            self.end_offset += foreign;
            self.append(batch).expect("in order");
        }
        if received > 1 {
            let appended = appended.saturating_sub(1);
            self.restart = Some(Restart { received: received - 1, appended, foreign });
            return Some(Answer::Silence);
        }
        for seen in self.producers.values_mut() {
            seen.drain(..seen.len().saturating_sub(1));
        }
        Some(Answer::Break)
    }
}

/// Returns a record value longer than half the batch size, so that each record is sent in its own batch.
fn value(number: i64) -> String {
    format!("{number:070}")
}

/// Produces record 0, then a record that the broker rejects if `has_gap`, then records 1 to 8 across the restart.
/// Returns the outcomes of records 1 to 8 and the values in the log.
async fn write_across(
    restart: Restart,
    has_gap: bool,
) -> (Vec<Result<Offset, Error>>, Vec<String>) {
    let (world, client) = brokers(1, 0).await;
    let producer = client.producer(tiny_batches());
    let send =
        async |value: String| producer.send(Record::to(TOPIC).value(value)).await.expect("queued");
    send(value(0)).await.await.expect("written");
    if has_gap {
        send(POISON.to_owned()).await.await.expect_err("refused");
    }
    world.lock().restart = Some(restart);
    let mut deliveries = Vec::new();
    for number in 1..=8 {
        deliveries.push(send(value(number)).await);
    }
    let mut outcomes = Vec::new();
    for delivery in deliveries {
        outcomes.push(delivery.await.map(|it| it.offset));
    }
    (outcomes, values(&world))
}

#[tokio::test]
async fn batches_in_flight_at_a_restart_of_kafka_are_written_once_and_acknowledged() {
    for (received, appended) in [(5, 5), (5, 3), (5, 1), (5, 0), (2, 2)] {
        let (outcomes, log) = write_across(Restart { received, appended, foreign: 0 }, false).await;
        assert_eq!(log, Vec::from_iter((0..=8).map(value)), "{appended} of {received}");
        assert_eq!(outcomes, Vec::from_iter((1..=8).map(Ok)), "{appended} of {received}");
    }
}

#[tokio::test]
async fn an_offset_that_other_producers_hide_is_not_guessed() {
    let (outcomes, log) =
        write_across(Restart { received: 4, appended: 4, foreign: 1 }, false).await;
    assert_eq!(log, Vec::from_iter((0..=8).map(value)));
    assert_eq!(outcomes, [-1, -1, -1, 8, 9, 10, 11, 12].map(Ok));
}

#[tokio::test]
async fn batches_in_doubt_that_the_log_lacks_get_new_numbers_after_a_gap() {
    let (outcomes, log) =
        write_across(Restart { received: 5, appended: 0, foreign: 0 }, true).await;
    assert_eq!(log, Vec::from_iter((0..=8).map(value)));
    assert_eq!(outcomes, Vec::from_iter((1..=8).map(Ok)));
}

/// Brokers remember the last five batches of a producer, and reject a retry of an older batch as out of order.
#[tokio::test]
async fn a_batch_in_doubt_is_not_forgotten_while_a_later_one_is_split() {
    let (world, client) = brokers(1, 0).await;
    let producer = client.producer(tiny_batches());
    let send =
        async |value: String| producer.send(Record::to(TOPIC).value(value)).await.expect("queued");
    // Several are under way only when the broker knows the producer.
    send(format!("{:020}", 0)).await.await.expect("written");
    (world.lock().batch_max, world.lock().doubts) = (100, 5);
    // One a batch; the last two fit in one, which the broker finds too large.
    let mut values = vec![format!("{DOUBT:20}")];
    values.extend((2..5).map(|number| format!("{number:020}")));
    values.extend((5..7).map(|number| format!("{number:018}")));
    let mut deliveries = Vec::new();
    for value in values {
        deliveries.push(send(value).await);
    }
    for (offset, delivery) in (1..).zip(deliveries) {
        assert_eq!(delivery.await.expect("written once").offset, offset);
    }
}
