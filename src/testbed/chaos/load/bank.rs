//! Accounts in a compacted topic: each process moves amounts between its own, in transactions, and reads after a few of
//! them what the accounts hold by then. Their sum never changes.

use std::time::Duration;

use super::map::{self, Entries};
use super::reader::Tail;
use super::value::encode;
use super::{FIRST_BANK, Tools, Workload};
use crate::checker::{Balance, Event};
use crate::client::{ConsumerConfig, Error, TransactionalProducer};
use crate::types::random;

/// Of each process, and what is in each at first.
const ACCOUNTS: u64 = 8;
const OPENING: u64 = 1000;
const TRANSACTION_MAX: Duration = Duration::from_secs(10);
/// Between two transfers.
const PAUSE: Duration = Duration::from_millis(30);
/// At most; then what came since the last time is read. A transfer writes whole amounts, and so hides half of an earlier
/// one.
const TRANSFERS: u64 = 10;
/// Then everything is read again, as compaction has left it.
const READINGS: u32 = 50;
/// One of so many transactions is aborted in the middle.
const ABORTS: u64 = 10;

/// Fails when the accounts cannot be read at the end.
pub(super) async fn run(mut tools: Tools) -> Result<(), Error> {
    let mut is_open = false;
    while tools.pause(PAUSE).await {
        // What became of the last transfer is seen when the accounts are read again.
        let _ = serve(&mut tools, &mut is_open).await;
    }
    // Once more when all is healed.
    let (_, mut accounts) = open(&tools, &mut is_open).await?;
    accounts.read(&tools).await
}

async fn serve(tools: &mut Tools, is_open: &mut bool) -> Result<(), Error> {
    let (mut producer, mut accounts) = open(tools, is_open).await?;
    for _ in 0..READINGS {
        accounts.read(tools).await?;
        for _ in 0..=random::seed() % TRANSFERS {
            if !tools.pause(PAUSE).await {
                return Ok(());
            }
            transfer(tools, &mut producer, &mut accounts.held).await?;
        }
    }
    Ok(())
}

async fn transfer(
    tools: &Tools,
    producer: &mut TransactionalProducer,
    accounts: &mut Entries,
) -> Result<(), Error> {
    let draw = random::seed() >> 8;
    let first = first_account(tools);
    let (from, to) = (first + draw % ACCOUNTS, first + (draw >> 8) % ACCOUNTS);
    // The log may have lost some, or hold anything in them: that is for the checker to say.
    let held = |account: u64| accounts.get(&account).copied().flatten().unwrap_or(0);
    let amount = (draw >> 16) % held(from).saturating_add(1);
    if from == to {
        return Ok(());
    }
    let (left, more) = (held(from) - amount, held(to).saturating_add(amount));
    write(tools, producer, from, left).await?;
    if (draw >> 40).is_multiple_of(ABORTS) {
        return producer.abort().await;
    }
    write(tools, producer, to, more).await?;
    producer.commit().await?;
    tools.count();
    accounts.extend([(from, Some(left)), (to, Some(more))]);
    Ok(())
}

/// What committed transactions have left in the accounts of one process.
struct Accounts {
    tail: Tail,
    held: Entries,
}

impl Accounts {
    async fn catch_up(&mut self, tools: &Tools) -> Result<(), Error> {
        let own = first_account(tools)..first_account(tools) + ACCOUNTS;
        self.tail.catch_up(|chunk| map::apply(&mut self.held, chunk)).await?;
        self.held.retain(|account, _| own.contains(account));
        Ok(())
    }

    /// As the log has them; the history is told.
    async fn read(&mut self, tools: &Tools) -> Result<(), Error> {
        self.catch_up(tools).await?;
        let sum = |amounts: u128| i64::try_from(amounts).unwrap_or(i64::MAX);
        tools.recorder.record(&Event::Balance(Balance {
            process: tools.process,
            found: sum(self.held.values().flatten().map(|held| u128::from(*held)).sum()),
            expected: sum(u128::from(ACCOUNTS * OPENING)),
            at_us: tools.recorder.now_us(),
        }));
        Ok(())
    }
}

/// Once nothing of an earlier owner is open any more.
async fn open(
    tools: &Tools,
    is_open: &mut bool,
) -> Result<(TransactionalProducer, Accounts), Error> {
    let topic = tools.plan.topic(Workload::Bank);
    let id = format!("{topic}-{}", tools.process);
    let mut producer = tools.client.transactional(&id, TRANSACTION_MAX).await?;
    let config = ConsumerConfig { committed_only: true, ..ConsumerConfig::default() };
    let tail = Tail::open(&tools.client, &topic, config).await?;
    let mut accounts = Accounts { tail, held: Entries::new() };
    accounts.catch_up(tools).await?;
    // The first commit may have been done without an answer.
    if accounts.held.is_empty() && !*is_open {
        for account in first_account(tools)..first_account(tools) + ACCOUNTS {
            write(tools, &mut producer, account, OPENING).await?;
        }
        producer.commit().await?;
    }
    *is_open = true;
    Ok((producer, accounts))
}

fn first_account(tools: &Tools) -> u64 {
    u64::from(tools.process - FIRST_BANK) * ACCOUNTS
}

async fn write(
    tools: &Tools,
    producer: &mut TransactionalProducer,
    account: u64,
    amount: u64,
) -> Result<(), Error> {
    let partition = i32::try_from(account % u64::from(tools.plan.partitions)).unwrap_or_default();
    let (key, value) = (account.to_string(), encode(amount, 0));
    let record = (Some(key.as_bytes()), Some(&value[..]));
    producer.send(&tools.plan.topic(Workload::Bank), partition, &[record]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::{Load, Plan, tests::plan};
    use super::*;
    use crate::checker::read;
    use crate::chaos::recorder::Recorder;
    use crate::client::{Client, ProducerConfig, Record};
    use crate::node::testing::{free_address, start};
    use crate::types::time;

    const SOON: Duration = Duration::from_secs(90);

    /// What the first process found each time.
    fn found(recorder: &Recorder, history: &Path) -> Vec<i64> {
        recorder.finish().unwrap();
        let history = std::fs::read(history).unwrap();
        let found = read(&history[..]).map_while(Result::ok).filter_map(|event| match event {
            Event::Balance(balance) if balance.process == FIRST_BANK => Some(balance.found),
            _ => None,
        });
        found.collect()
    }

    async fn spoil(client: &Client, plan: &Plan) {
        let producer = client.producer(ProducerConfig::default());
        for account in 0..ACCOUNTS {
            let partition = i32::try_from(account % u64::from(plan.partitions)).unwrap();
            let record = Record::to(plan.topic(Workload::Bank)).partition(partition);
            let record = record.key(account.to_string()).value(encode(OPENING + 1, 0));
            producer.send(record).await.unwrap().await.unwrap();
        }
    }

    /// Transfers write whole amounts: those that come after half of one would make the sum right again.
    #[test]
    fn half_a_transfer_is_seen_before_others_hide_it() {
        let directory = tempfile::tempdir().unwrap();
        let address = free_address();
        let node = start(&directory.path().join("data"), &address);
        let history = directory.path().join("history");
        let recorder = Recorder::create(&history).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            let plan = plan(&address, vec![Workload::Bank]);
            let client = Client::connect_with(plan.bootstrap.clone()).await.unwrap();
            plan.create_topics(&client).await.unwrap();
            let load = Load::start(plan.clone(), recorder.clone()).await.unwrap();
            let deadline = time::now() + SOON;
            let looks = async |count: usize| loop {
                let found = found(&recorder, &history);
                if found.len() >= count {
                    return found;
                }
                assert!(time::now() < deadline, "{found:?}");
                tokio::time::sleep(Duration::from_millis(10)).await;
            };
            let is_right = |found: &i64| u64::try_from(*found) == Ok(ACCOUNTS * OPENING);
            let mut found = looks(8).await;
            assert!(found.iter().all(is_right), "{found:?}");
            // It may be hidden from the next look all the same: then once more.
            while found.iter().all(is_right) {
                spoil(&client, &plan).await;
                found = looks(found.len() + 1).await;
            }
            load.finish(SOON).await.unwrap();
        });
        drop(runtime);
        node.shut_down();
    }
}
