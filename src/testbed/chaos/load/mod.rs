//! What the clients do while things break, each kind of it beside the others on topics of its own.
//!
//! Invariant: whatever a client was told is in the history. What it was not told, it counts as unknown, never as failed.

mod bank;
mod churn;
mod copy;
mod map;
mod queue;
mod reader;
mod register;
mod share;
mod value;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::ValueEnum;
use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::reader::Reader;
use self::share::ShareGroup;
use super::recorder::Recorder;
use crate::checker::{Event, KeyEnd};
use crate::client::{Client, ClientConfig, Error, NewTopic, OffsetQuery, Security};
use crate::types::tasks::boxed;

/// Processes of each kind are numbered from here.
const FIRST_CONSUMER: u32 = 1_000;
const FINAL_CONSUMER: u32 = 2_000;
const FIRST_REGISTER: u32 = 3_000;
const FIRST_MAP: u32 = 4_000;
const FIRST_ADMIN: u32 = 5_000;
const FIRST_COPIER: u32 = 6_000;
const FIRST_BANK: u32 = 7_000;
const FIRST_SHARE_PRODUCER: u32 = 8_000;
const FIRST_SHARE_CONSUMER: u32 = 9_000;
/// Partitions of the registers are keys from here on.
pub(crate) const FIRST_REGISTER_KEY: u32 = 10_000;
/// Partitions of the share group's topic are keys from here on.
pub(crate) const FIRST_SHARE_KEY: u32 = 20_000;
/// Of each kind but producers and consumers.
const PROCESSES: u32 = 3;
/// Values of one process lie between multiples of this.
const PROCESS_STRIDE: u64 = 1 << 40;
/// How long clients may take to come to their ends, and everything to be read, once all is healed.
pub(super) const FINISH_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// Continuous producers, and consumers that read every record
    Queue,
    /// Single writes, and reads of the newest record: a linearizable register
    Register,
    /// Writes and tombstones in a compacted topic; checks the last value of each key
    Map,
    /// Topic creation, alteration and deletion
    Admin,
    /// A consumer group that copies the queue topic in transactions
    Copy,
    /// Transfers between accounts, in transactions
    Bank,
    /// Continuous producers, and a share group that accepts and releases their records
    Share,
    /// Drawn client and operator requests on a series of clusters; compares every replica with a model. Runs alone
    Mixed,
}

impl Workload {
    fn first_key(self) -> Option<u32> {
        match self {
            Self::Queue => Some(0),
            Self::Register => Some(FIRST_REGISTER_KEY),
            Self::Share => Some(FIRST_SHARE_KEY),
            Self::Map | Self::Admin | Self::Copy | Self::Bank | Self::Mixed => None,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) bootstrap: ClientConfig,
    pub(super) security: Security,
    pub(super) workloads: Vec<Workload>,
    /// Names begin with it.
    pub(super) name: String,
    pub(super) partitions: u32,
    pub(super) producers: u32,
    pub(super) consumers: u32,
    /// Records a second of all producers together.
    pub(super) rate: u32,
    /// Bytes of a record.
    pub(super) size: usize,
}

impl Plan {
    fn topic(&self, workload: Workload) -> String {
        format!("{}-{}", self.name, super::act::name_of(&workload))
    }

    fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions).unwrap_or(i32::MAX)
    }

    /// Topics of which everything is read back, and their first keys.
    pub(super) fn topics(&self) -> Vec<(String, Option<u32>)> {
        let with_topic = self.workloads.iter().filter(|it| **it != Workload::Admin);
        with_topic.map(|it| (self.topic(*it), it.first_key())).collect()
    }

    pub(super) async fn create_topics(&self, client: &Client) -> Result<(), Error> {
        for workload in self.workloads.iter().filter(|it| **it != Workload::Admin) {
            let mut topic = NewTopic::new(self.topic(*workload)).partitions(self.partition_count());
            if matches!(workload, Workload::Map | Workload::Bank) {
                topic.configs = map::CONFIGS.map(|(key, value)| (key.into(), value.into())).into();
            }
            client.admin().create_topic(topic).await?;
        }
        Ok(())
    }
}

/// A load that runs.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) plan: Plan,
    pub(super) recorder: Recorder,
    stop: watch::Sender<bool>,
    writers: JoinSet<Result<(), Error>>,
    consumers: JoinSet<()>,
    copiers: JoinSet<()>,
    share: ShareGroup,
    acknowledged: Arc<AtomicU64>,
}

/// What a process of a load has.
#[derive(Debug)]
struct Tools {
    client: Client,
    plan: Plan,
    process: u32,
    recorder: Recorder,
    stopped: watch::Receiver<bool>,
    acknowledged: Arc<AtomicU64>,
}

impl Tools {
    /// False when it is time to end.
    async fn pause(&mut self, time: Duration) -> bool {
        tokio::select! {
            () = tokio::time::sleep(time) => true,
            _ = self.stopped.wait_for(|stopped| *stopped) => false,
        }
    }

    fn count(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}

impl Load {
    pub(super) async fn start(plan: Plan, recorder: Recorder) -> Result<Self, Error> {
        let mut load = Self {
            plan,
            recorder,
            stop: watch::Sender::new(false),
            writers: JoinSet::new(),
            consumers: JoinSet::new(),
            copiers: JoinSet::new(),
            share: ShareGroup::default(),
            acknowledged: Arc::default(),
        };
        if load.plan.workloads.contains(&Workload::Share) {
            Box::pin(ShareGroup::prepare(&load.plan, &load.recorder)).await?;
        }
        for workload in load.plan.workloads.clone() {
            let processes = match workload {
                Workload::Queue => 0..load.plan.producers,
                Workload::Register => FIRST_REGISTER..FIRST_REGISTER + PROCESSES,
                Workload::Map => FIRST_MAP..FIRST_MAP + PROCESSES,
                Workload::Admin => FIRST_ADMIN..FIRST_ADMIN + PROCESSES,
                Workload::Copy => FIRST_COPIER..FIRST_COPIER + PROCESSES,
                Workload::Bank => FIRST_BANK..FIRST_BANK + PROCESSES,
                Workload::Mixed => unreachable!("it has clients of its own"),
                Workload::Share => FIRST_SHARE_PRODUCER..FIRST_SHARE_PRODUCER + load.plan.producers,
            };
            for process in processes {
                let tools = load.tools(process).await?;
                match workload {
                    Workload::Queue | Workload::Share => {
                        load.write(queue::produce(tools, workload));
                    }
                    Workload::Register => load.write(register::run(tools)),
                    Workload::Map => load.write(map::put(tools)),
                    Workload::Admin => load.write(churn::run(tools)),
                    Workload::Copy => _ = load.copiers.spawn(boxed(copy::run(tools))),
                    Workload::Bank => _ = load.writers.spawn(boxed(bank::run(tools))),
                    Workload::Mixed => {}
                }
            }
            if workload == Workload::Queue {
                for process in FIRST_CONSUMER..FIRST_CONSUMER + load.plan.consumers {
                    let tools = load.tools(process).await?;
                    load.consumers.spawn(boxed(queue::follow(tools)));
                }
            }
            if workload == Workload::Share {
                for member in 0..ShareGroup::size(&load.plan) {
                    let tools = load.tools(FIRST_SHARE_CONSUMER + member).await?;
                    load.share.add_member(tools);
                }
            }
        }
        Ok(load)
    }

    /// What this process was told is in the history, whatever that was.
    fn write(&mut self, process: impl Future<Output = ()> + Send + 'static) {
        self.writers.spawn(boxed(process.map(Ok)));
    }

    /// Each process has connections of its own.
    async fn tools(&self, process: u32) -> Result<Tools, Error> {
        Ok(Tools {
            client: Client::connect_secured(self.plan.bootstrap.clone(), &self.plan.security)
                .await?,
            plan: self.plan.clone(),
            process,
            recorder: self.recorder.clone(),
            stopped: self.stop.subscribe(),
            acknowledged: self.acknowledged.clone(),
        })
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Of the first workload that has one.
    pub(super) fn first_topic(&self) -> String {
        self.plan.topics().into_iter().next().map(|(name, _)| name).unwrap_or_default()
    }

    /// Ends the load, and reads everything once more from the start. Says why when that was not possible: then the
    /// history has no end.
    pub(super) async fn finish(mut self, within: Duration) -> Result<(), String> {
        self.stop.send_replace(true);
        let finishing = async {
            // Behind a transaction that hangs for good, they would wait for ever.
            while let Some(ended) = self.writers.join_next().await {
                // One that panicked has looked at nothing.
                ended.unwrap_or(Err(Error::Closed))?;
            }
            self.read_everything().await
        };
        let read = timeout(within, finishing).await;
        while self.consumers.join_next().await.is_some() {}
        match read {
            Ok(Ok(keys)) => {
                self.recorder.record(&Event::End { keys });
                Ok(())
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!(
                "clients did not finish within {within:?}; check `kontiki txn list` for a hanging transaction"
            )),
        }
    }

    async fn read_everything(&mut self) -> Result<Vec<KeyEnd>, Error> {
        let mut ends = Vec::new();
        for workload in &self.plan.workloads {
            let topic = self.plan.topic(*workload);
            let client =
                Client::connect_secured(self.plan.bootstrap.clone(), &self.plan.security).await?;
            if *workload == Workload::Copy {
                copy::catch_up(&client, &self.plan).await?;
                self.copiers.shutdown().await;
                copy::read(&client, &self.plan, &self.recorder).await?;
            }
            if *workload == Workload::Map {
                let entries = map::read(&client, &topic).await?.into_iter().collect();
                self.recorder.record(&Event::Map { entries });
            }
            let Some(first_key) = workload.first_key() else { continue };
            let listed = client.offsets(&topic, OffsetQuery::Latest).await?;
            let mut own = BTreeMap::new();
            for (partition, end) in listed {
                own.insert(first_key + u32::try_from(partition).unwrap_or_default(), end.offset);
            }
            let recorder = self.recorder.clone();
            let process = FINAL_CONSUMER + first_key;
            let keys = first_key..first_key + self.plan.partitions;
            let mut reader = Reader::new(client, topic, keys, process, recorder);
            while !own.iter().all(|(key, end)| reader.position(*key) >= *end) {
                reader.step().await;
            }
            if *workload == Workload::Share {
                let own: Vec<_> = own.iter().map(|(&key, &offset)| KeyEnd { key, offset }).collect();
                self.share.drain(&own, &self.recorder).await?;
            }
            // What nobody knows the fate of may have been written, and read, since the end was looked up.
            ends.extend(own.into_keys().map(|key| KeyEnd { key, offset: reader.position(key) }));
        }
        Ok(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn plan(bootstrap: &str, workloads: Vec<Workload>) -> Plan {
        Plan {
            bootstrap: ClientConfig::new(&[bootstrap]).unwrap(),
            security: Security::default(),
            workloads,
            name: "test".to_owned(),
            partitions: 2,
            producers: 1,
            consumers: 1,
            rate: 1,
            size: 1,
        }
    }

    /// How a load ends whose only writer is this one. The history has no end.
    async fn finish(
        writer: impl Future<Output = Result<(), Error>> + Send + 'static,
        within: Duration,
    ) -> String {
        let directory = tempfile::tempdir().unwrap();
        let history = directory.path().join("history");
        let recorder = Recorder::create(&history).unwrap();
        let mut load =
            Load::start(plan("127.0.0.1:1", Vec::new()), recorder.clone()).await.unwrap();
        load.writers.spawn(writer);
        let finished = load.finish(within).await;
        recorder.finish().unwrap();
        assert_eq!(std::fs::read_to_string(history).unwrap(), "");
        finished.unwrap_err()
    }

    #[tokio::test]
    async fn the_first_topic_is_one_that_stays() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let recorder = Recorder::create(file.path()).unwrap();
        let mut load = Load::start(plan("127.0.0.1:1", Vec::new()), recorder).await.unwrap();
        load.plan.workloads = vec![Workload::Admin, Workload::Queue];
        assert_eq!(load.first_topic(), "test-queue");
    }

    #[tokio::test]
    async fn a_client_that_hangs_does_not_keep_a_run_from_its_end() {
        let why = finish(std::future::pending(), Duration::from_millis(1)).await;
        assert!(why.contains("txn list"), "{why}");
    }

    #[tokio::test]
    async fn what_a_client_could_not_check_at_the_end_is_not_clean() {
        let why = finish(std::future::ready(Err(Error::Closed)), FINISH_MAX).await;
        assert_eq!(why, Error::Closed.to_string());
    }
}
