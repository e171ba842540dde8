//! Members, topics and coordinators that come and go, replies that are lost: no partition is ever with two members, and
//! when the trouble ends each is with one (replication.md 7.24).
//!
//! `SEED=n` runs one seed, `SEEDS=n` so many.

use std::collections::BTreeSet;

use super::testing::*;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{ConsumerGroupHeartbeatRequest, STATIC_LEAVE_EPOCH, Text};
use crate::types::random::Seeded;
use crate::types::{TopicIdPartition, Uuid};

const SEEDS: u64 = 60;
const STEPS: usize = 150;
const TOPICS: [&str; 4] = ["a1", "a2", "b1", "b2"];
/// None, exact names by position, or a regular expression.
const SUBSCRIPTIONS: [(&[usize], Option<&str>); 5] =
    [(&[0, 1, 2, 3], None), (&[0], None), (&[1, 2], None), (&[], Some("a.*")), (&[3], Some(".*1"))];

/// A member as a client library keeps it.
#[derive(Debug)]
struct Member {
    id: String,
    instance: Option<String>,
    subscription: usize,
    epoch: i32,
    /// What the application reads from.
    owned: BTreeSet<TopicIdPartition>,
    /// What it was told to have.
    told: BTreeSet<TopicIdPartition>,
    /// What the coordinator knows that it owns; `None`: unsure, so it says everything.
    said: Option<BTreeSet<TopicIdPartition>>,
    lives: u32,
}

impl Member {
    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let mut request = owning(&self.id, self.epoch, &Vec::from_iter(self.owned.clone()));
        request.instance_id = self.instance.clone().map(Text::from);
        if self.epoch > 0 && self.said.as_ref() == Some(&self.owned) {
            request.topic_partitions = None;
        }
        if self.said.is_none() {
            let (names, regex) = SUBSCRIPTIONS[self.subscription];
            request.rebalance_timeout_ms = 20_000;
            request.subscribed_topic_names =
                Some(names.iter().map(|it| TOPICS[*it].into()).collect());
            request.subscribed_topic_regex = Some(regex.unwrap_or_default().into());
        }
        request
    }

    fn lose_everything(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.told.clear();
        self.said = None;
    }

    /// The application lets go of what it must, and takes what is new. Not while the member does not know what became of
    /// its last heartbeat: it may have been taken for having given up what it had not taken yet.
    fn follow(&mut self) {
        if self.said.is_some() {
            self.owned = self.told.clone();
        }
    }
}

struct World {
    bench: Bench,
    members: Vec<Member>,
    random: Seeded,
    topics: u8,
    highest_epoch: i32,
}

impl World {
    fn new(seed: u64) -> Self {
        let member = |number: usize| Member {
            id: format!("m{number}"),
            instance: (number < 2).then(|| format!("i{number}")),
            subscription: number % SUBSCRIPTIONS.len(),
            epoch: 0,
            owned: BTreeSet::new(),
            told: BTreeSet::new(),
            said: None,
            lives: 0,
        };
        Self {
            bench: Bench::new(&[("a1", 3), ("b1", 2)]),
            members: (0..5).map(member).collect(),
            random: Seeded(seed),
            topics: 2,
            highest_epoch: 0,
        }
    }

    /// One heartbeat, whose reply may be lost.
    fn heartbeat(&mut self, number: usize, lost: bool) {
        let member = &mut self.members[number];
        let request = member.request();
        let before = self.bench.group.clone();
        match self.bench.heartbeat(&request) {
            _ if lost => member.said = None,
            Ok(reply) => {
                assert!(reply.member_epoch >= member.epoch, "epochs of members grow");
                member.epoch = reply.member_epoch;
                let owned = request.topic_partitions.as_ref().map(|_| member.owned.clone());
                member.said = owned.or(member.said.take());
                if let Some(assigned) = assigned(&reply) {
                    member.told = assigned.into_iter().collect();
                }
            }
            Err(refusal) => {
                assert_eq!(before, self.bench.group, "a refusal changes nothing");
                use ErrorCode::{
                    FencedInstanceId, FencedMemberEpoch, UnknownMemberId, UnreleasedInstanceId,
                };
                let known =
                    [FencedInstanceId, FencedMemberEpoch, UnknownMemberId, UnreleasedInstanceId];
                assert!(known.contains(&refusal.code), "{refusal:?}");
                member.lose_everything();
            }
        }
    }

    fn step(&mut self) {
        let number = self.random.below(self.members.len());
        match self.random.below(20) {
            0..=7 => self.heartbeat(number, false),
            8..=9 => self.heartbeat(number, true),
            10..=12 => self.members[number].follow(),
            13 => self.bench.fail_over(),
            14 => self.leave(number),
            15 => {
                let member = &mut self.members[number];
                member.subscription = self.random.below(SUBSCRIPTIONS.len());
                member.said = None;
            }
            16 => self.change_topics(),
            17 => {
                let ms = self.random.below(15_000);
                self.bench.pass(i64::try_from(ms).expect("small"));
                // Who was fenced meanwhile must have noticed: its own session is over, too.
                self.members
                    .iter_mut()
                    .filter(|it| !self.bench.group.members.contains_key(&*it.id))
                    .for_each(Member::lose_everything);
            }
            _ => {}
        }
        self.check();
    }

    fn leave(&mut self, number: usize) {
        let member = &mut self.members[number];
        let for_a_while = member.instance.is_some() && self.random.below(2) == 0;
        let member_epoch = if for_a_while { STATIC_LEAVE_EPOCH } else { -1 };
        let instance_id = member.instance.clone().map(Text::from);
        let request =
            ConsumerGroupHeartbeatRequest { member_epoch, instance_id, ..beat(&member.id, 0) };
        member.lose_everything();
        member.lives += 1;
        // Whether it is heard or not, what comes back has another id.
        let _ = self.bench.heartbeat(&request);
        member.id = format!("m{number}-{}", member.lives);
    }

    fn change_topics(&mut self) {
        let name = TOPICS[self.random.below(TOPICS.len())];
        let old = self.bench.image.topic_ids.get(name).copied();
        match old {
            Some(Uuid([id, ..])) => self.bench.delete(id),
            None => {
                self.topics += 1;
                let count = 1 + self.random.below(5);
                self.bench.create(name, self.topics, count);
            }
        }
    }

    fn check(&mut self) {
        self.bench.check();
        let mut owned = BTreeSet::new();
        for member in &self.members {
            let current = self.bench.group.current(&member.id);
            for partition in &member.owned {
                assert!(owned.insert(*partition), "{partition:?} is read twice");
                assert!(
                    current.held().any(|held| held == partition),
                    "{} reads {partition:?}",
                    member.id
                );
            }
        }
        assert!(self.bench.group.epoch.epoch >= self.highest_epoch, "group epochs grow");
        self.highest_epoch = self.bench.group.epoch.epoch;
    }

    /// Nothing goes wrong any more: soon each partition is with one member, and members have what they should.
    fn heal(&mut self) {
        // Whoever will not come back is forgotten.
        self.bench.pass(60_000);
        self.members.iter_mut().for_each(Member::lose_everything);
        for _ in 0..8 {
            for number in 0..self.members.len() {
                self.heartbeat(number, false);
                self.members[number].follow();
                self.check();
            }
        }
        assert_eq!(self.bench.group.state(), "Stable", "{:#?}", self.bench.group);
        let mut owned: Vec<_> = self.members.iter().flat_map(|it| it.owned.clone()).collect();
        owned.sort_unstable();
        let (group, image) = (&self.bench.group, &self.bench.image);
        let wanted = image.topics.values().filter(|topic| group.subscribes_to(&topic.name));
        let wanted: Vec<_> = wanted
            .flat_map(|topic| {
                (0..topic.partitions.len()).map(|partition| TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: i32::try_from(partition).expect("few"),
                })
            })
            .collect();
        assert_eq!(owned, wanted);
    }
}

fn run(seed: u64) {
    struct Tell(u64);
    impl Drop for Tell {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("seed {} fails: SEED={} runs it alone", self.0, self.0);
            }
        }
    }
    let _tell = Tell(seed);
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.step();
    }
    world.heal();
}

#[test]
fn no_partition_is_with_two_members_and_all_are_with_one_in_the_end() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    match number("SEED") {
        Some(seed) => run(seed),
        None => (0..number("SEEDS").unwrap_or(SEEDS)).for_each(run),
    }
}
