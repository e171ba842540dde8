//! A partition as a register: a write is a record, its offset is the version, and a read shows the newest one.

use std::time::Duration;

use tokio::time::timeout;

use super::value::{decode, encode};
use super::{FIRST_REGISTER_KEY, PROCESS_STRIDE, Tools, Workload};
use crate::checker::{Event, Outcome, Read, Send};
use crate::client::{
    Consumer, ConsumerConfig, Error, OffsetQuery, ProducerConfig, Record, StartAt,
};
use crate::types::random;

/// Between two operations of a process.
const PAUSE: Duration = Duration::from_millis(10);
/// The record that is read may have been cut off.
const READ_MAX: Duration = Duration::from_secs(10);

pub(super) async fn run(mut tools: Tools) {
    let topic = tools.plan.topic(Workload::Register);
    let linger = Duration::ZERO;
    let producer = tools.client.producer(ProducerConfig { linger, ..ProducerConfig::default() });
    let mut consumer = tools.client.consumer(ConsumerConfig { committed_only: false, ..ConsumerConfig::default() });
    let process = tools.process;
    for number in 0.. {
        if !tools.pause(PAUSE).await {
            return;
        }
        let draw = random::seed();
        let chosen = u32::try_from(draw % u64::from(tools.plan.partitions)).unwrap_or_default();
        let (key, partition) = (FIRST_REGISTER_KEY + chosen, i32::try_from(chosen).unwrap_or(0));
        let begin_us = tools.recorder.now_us();
        // Half of them write.
        if draw >> 63 == 0 {
            let read = newest(&tools, &mut consumer, &topic, partition);
            let read = timeout(READ_MAX, read).await;
            // Also after a read that was given up: the next one may be of another partition.
            consumer.unassign(&topic, partition);
            if let Ok(Ok(Some((offset, value)))) = read {
                let end_us = tools.recorder.now_us();
                let read = Read { process, key, begin_us, end_us, offset, value };
                tools.recorder.record(&Event::Read(read));
            }
            continue;
        }
        let value = u64::from(process) * PROCESS_STRIDE + number;
        let record = Record::to(&*topic).partition(partition).value(encode(value, 0));
        let delivered = match producer.send(record).await {
            Ok(delivery) => delivery.await,
            Err(error) => Err(error),
        };
        let (outcome, offset, error) = match delivered {
            Ok(delivered) => {
                tools.count();
                (Outcome::Ok, Some(delivered.offset), None)
            }
            Err(error) => (Outcome::Unknown, None, Some(error.to_string())),
        };
        let end_us = tools.recorder.now_us();
        let send = Send { process, key, value, begin_us, end_us, outcome, offset, error };
        tools.recorder.record(&Event::Send(send));
    }
}

/// `None` when there is none.
async fn newest(
    tools: &Tools,
    consumer: &mut Consumer,
    topic: &str,
    partition: i32,
) -> Result<Option<(i64, Option<u64>)>, Error> {
    let admin = tools.client.admin();
    let ends = admin.list_offsets(topic, &[partition], OffsetQuery::Latest).await?;
    let Some(last) = ends.get(&partition).map(|end| end.offset - 1).filter(|last| *last >= 0)
    else {
        return Ok(None);
    };
    consumer.assign(topic, partition, StartAt::Offset(last)).await?;
    let chunk = consumer.next().await?;
    let record = chunk.records.first();
    Ok(record.map(|record| (record.offset, record.value.as_deref().and_then(decode))))
}
