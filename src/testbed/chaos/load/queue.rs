//! The queue: producers that write numbers, each process into one partition, and consumers that read all.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::reader::Reader;
use super::value::encode;
use super::{PROCESS_STRIDE, Tools, Workload};
use crate::checker::{Event, Outcome, Send};
use crate::client::{Delivery, ProducerConfig, Record};
use crate::types::tasks::boxed;

/// A producer that waits for so many acknowledgements sends no more.
const PENDING_MAX: usize = 4096;

struct Pending {
    value: u64,
    begin_us: u64,
    delivery: Delivery,
}

pub(super) async fn produce(mut tools: Tools, workload: Workload) {
    let (plan, process) = (tools.plan.clone(), tools.process);
    let partition = process % plan.partitions;
    let key = workload.first_key().unwrap_or_default() + partition;
    let linger = Duration::from_millis(1);
    let producer = tools.client.producer(ProducerConfig { linger, ..ProducerConfig::default() });
    let send = move |value, begin_us, end_us| Send {
        process,
        key,
        value,
        begin_us,
        end_us,
        outcome: Outcome::Unknown,
        offset: None,
        error: None,
    };
    let (pending, mut outcomes) = mpsc::channel::<Pending>(PENDING_MAX);
    let (recorder, acknowledged) = (tools.recorder.clone(), tools.acknowledged.clone());
    let topic = plan.topic(workload);
    let waiting = tokio::spawn(boxed(async move {
        // Of one partition, outcomes come in the order of the records.
        while let Some(Pending { value, begin_us, delivery }) = outcomes.recv().await {
            let outcome = delivery.await;
            let mut send = send(value, begin_us, recorder.now_us());
            match outcome {
                Ok(delivered) => {
                    (send.outcome, send.offset) = (Outcome::Ok, Some(delivered.offset));
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => send.error = Some(error.to_string()),
            }
            recorder.record(&Event::Send(send));
        }
    }));
    let period = Duration::from_secs(1) * plan.producers / plan.rate.max(1);
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let partition = i32::try_from(partition).unwrap_or(i32::MAX);
    for number in 0.. {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = tools.stopped.wait_for(|stopped| *stopped) => break,
        }
        let value = u64::from(process) * PROCESS_STRIDE + number;
        let record = Record::to(&*topic).partition(partition).value(encode(value, plan.size));
        let begin_us = tools.recorder.now_us();
        match producer.send(record).await {
            Ok(delivery) => {
                if pending.send(Pending { value, begin_us, delivery }).await.is_err() {
                    break;
                }
            }
            // It was never queued.
            Err(error) => {
                let mut send = send(value, begin_us, tools.recorder.now_us());
                (send.outcome, send.error) = (Outcome::Failed, Some(error.to_string()));
                tools.recorder.record(&Event::Send(send));
            }
        }
    }
    drop(pending);
    // A panic in there would have been a bug of ours, and its records are missing: they count as unread, not as fine.
    let _ = waiting.await;
}

pub(super) async fn follow(mut tools: Tools) {
    let keys = 0..tools.plan.partitions;
    let topic = tools.plan.topic(Workload::Queue);
    let mut reader = Reader::new(tools.client, topic, keys, tools.process, tools.recorder);
    loop {
        tokio::select! {
            _ = tools.stopped.wait_for(|stopped| *stopped) => return,
            () = reader.step() => {}
        }
    }
}
