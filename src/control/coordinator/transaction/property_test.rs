//! Any requests in any order, some of whose replies are lost: what must hold for every transaction.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::record::{decode_value, encode_value};
use super::*;

#[derive(Debug, Clone)]
enum Step {
    /// As the known producer, or with no identity.
    Init {
        continues: bool,
    },
    Add {
        partition: i32,
    },
    End {
        commit: bool,
    },
    /// Markers were written.
    Complete,
    Time {
        ms: i64,
    },
    /// Another coordinator reads what the records say.
    Failover,
}

fn steps() -> impl Strategy<Value = Vec<(Step, bool, bool)>> {
    let step = prop_oneof![
        any::<bool>().prop_map(|continues| Step::Init { continues }),
        (0..3).prop_map(|partition| Step::Add { partition }),
        (0..3).prop_map(|partition| Step::Add { partition }),
        any::<bool>().prop_map(|commit| Step::End { commit }),
        any::<bool>().prop_map(|commit| Step::End { commit }),
        Just(Step::Complete),
        Just(Step::Complete),
        (0..40_000_i64).prop_map(|ms| Step::Time { ms }),
        Just(Step::Failover),
    ];
    // With each: which of two clients asks, and whether its reply is lost.
    prop::collection::vec((step, any::<bool>(), prop::bool::weighted(0.2)), 1..80)
}

struct World {
    shard: Transactions,
    now_ms: TimestampMs,
    next_id: std::cell::Cell<ProducerId>,
    /// What each of the clients takes for its identity.
    clients: [Option<Producer>; 2],
    /// Identities that InitProducerId gave to somebody who had none.
    given: BTreeSet<Producer>,
    /// The outcome of each transaction that was written to, by who wrote.
    outcomes: BTreeMap<Producer, bool>,
    version: i16,
}

impl World {
    fn write(&mut self, record: Option<Transaction>) {
        let Some(record) = record else { return };
        let before = self.shard.find("t").cloned();
        if let Some(before) = &before {
            self.check_step(before, &record);
        }
        self.shard.replay(&"t".into(), Some(record));
    }

    fn check_step(&mut self, before: &Transaction, after: &Transaction) {
        use State::*;
        let legal = match after.state {
            Empty => !before.state.is_ending() && before.state != Ongoing,
            Ongoing => !before.state.is_ending(),
            PrepareCommit => before.state == Ongoing,
            PrepareAbort => !before.state.is_ending(),
            CompleteCommit => before.state == PrepareCommit,
            CompleteAbort => before.state == PrepareAbort,
        };
        assert!(legal, "{before:?} to {after:?}");
        if before.producer.id == after.producer.id {
            assert!(before.producer.epoch <= after.producer.epoch, "{before:?} to {after:?}");
        } else {
            assert!(before.producer.id < after.producer.id, "{before:?} to {after:?}");
        }
        if let (Ongoing, Some(commit)) = (before.state, after.state.outcome()) {
            let previous = self.outcomes.insert(before.producer, commit);
            if after.client_version >= EPOCH_BUMP_FROM {
                assert_eq!(previous.filter(|_| self.version >= EPOCH_BUMP_FROM), None);
                assert!(after.producer.epoch > before.producer.epoch);
            }
        }
    }

    fn step(&mut self, step: &Step, client: usize, is_lost: bool) {
        let next_id = &self.next_id;
        let fresh = || {
            next_id.set(next_id.get() + 1);
            Some(next_id.get())
        };
        let (now_ms, timeout_ms_max) = (self.now_ms, 900_000);
        let given = Given { now_ms, timeout_ms_max, fresh_id: &fresh };
        let me = self.clients[client];
        match step {
            Step::Init { continues } => {
                let expected = me.filter(|_| *continues);
                let decision = self.shard.init_producer("t", 30_000, expected, &given);
                self.write(decision.record);
                if let (Ok(producer), false) = (decision.reply, is_lost) {
                    assert!(expected.is_some() || self.given.insert(producer), "{producer:?}");
                    self.clients[client] = Some(producer);
                }
            }
            Step::Add { partition } => {
                let partition = TopicPartition { topic: "a".into(), partition: *partition };
                let Some(me) = me else { return };
                let partitions = [partition];
                let decision =
                    self.shard.add_partitions("t", me, &partitions, &TopicIds::new(), self.version, now_ms);
                self.write(decision.record);
                if decision.reply.is_ok() {
                    let now = self.shard.find("t").expect("written");
                    assert_eq!((now.producer, now.state), (me, State::Ongoing));
                    assert!(now.partitions.contains(&partitions[0]));
                }
            }
            Step::End { commit } => {
                let Some(me) = me else { return };
                let decision = self.shard.end("t", me, *commit, self.version, &given);
                let was_open = self.shard.find("t").is_some_and(|it| it.state == State::Ongoing);
                self.write(decision.record);
                if let Ok(next) = decision.reply {
                    // Whoever is told so can rely on it.
                    let outcome = self.outcomes.get(&me).copied();
                    assert!(outcome == Some(*commit) || !commit && outcome.is_none() && !was_open);
                    if !is_lost {
                        self.clients[client] = Some(next);
                    }
                }
            }
            Step::Complete => {
                let ending = self.shard.endings().next();
                if let Some(ending) = ending {
                    let complete = self.shard.complete(&ending, now_ms);
                    self.write(complete);
                }
            }
            Step::Time { ms } => {
                self.now_ms += ms;
                let late = self.shard.time_out(self.now_ms).map(|(_, record)| record).next();
                self.write(late);
            }
            Step::Failover => {
                let mut next = Transactions::default();
                for (id, transaction) in self.shard.iter() {
                    let read = decode_value(&encode_value(transaction)).expect("ours");
                    next.replay(id, Some(read));
                }
                assert_eq!(next, self.shard);
            }
        }
    }
}

proptest! {
    #[test]
    fn every_transaction_has_one_outcome(
        steps in steps(),
        version in prop::sample::select(vec![0_i16, 2]),
        first_epoch in prop::sample::select(vec![0_i16, i16::MAX - 4]),
    ) {
        let mut world = World {
            shard: Transactions::default(),
            now_ms: 0,
            next_id: std::cell::Cell::new(0),
            clients: [None; 2],
            given: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            version,
        };
        world.step(&Step::Init { continues: false }, 0, false);
        let mut first = world.shard.find("t").expect("begun").clone();
        first.producer.epoch = first_epoch;
        world.shard.replay(&"t".into(), Some(first.clone()));
        world.clients[0] = Some(first.producer);
        for (step, second, is_lost) in &steps {
            world.step(step, usize::from(*second), *is_lost);
        }
    }
}
