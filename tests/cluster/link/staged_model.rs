//! Runs random staged cut-overs, drills, ACL changes, fences and kills, and compares both clusters with a model
//! after each step.
//!
//! `KONTIKI_STAGED_SEEDS=20` runs more seeds.

use std::collections::BTreeSet;

use kontiki_protocol::types::random::Seeded;

use super::site::{Server, becomes};
use super::staged::FREEZE;
use super::way_back::linked;

const TOPICS: [&str; 3] = ["x", "y", "z"];

/// The model of one application's topic. In each pair of values, the first is the source cluster's and the second
/// the target's.
#[derive(Default)]
struct Application {
    name: &'static str,
    records: [Vec<String>; 2],
    readers: [BTreeSet<usize>; 2],
    /// The number of records that the topic had when its clients moved from the source cluster to the target (its
    /// cut-over); `None` while it is not cut over.
    moved_at: Option<usize>,
    /// `Some` if an ACL at the source denies writes to the topic: true if the link created that ACL, false if the
    /// user did.
    fence: Option<bool>,
}

impl Application {
    async fn step(&mut self, sides: [&Server; 2], random: &mut Seeded) {
        let (name, [source, target]) = (self.name, sides);
        let side = if self.moved_at.is_some() { random.below(2) } else { 0 };
        let run = |server: &Server, line: String| {
            println!("{}: {line}", server.address);
            server.ok(&line);
        };
        match (random.below(8), self.moved_at) {
            (0 | 1, _) => {
                let word = format!("{side}-{}", random.below(1000));
                sides[side].write(name, &word).await;
                self.records[side].push(word);
            }
            (2 | 3, _) => {
                let user = random.below(2);
                let acl = format!("--user u{user} --operation read --topic {name}");
                if self.readers[side].remove(&user) {
                    run(sides[side], format!("acl remove {acl} --yes"));
                } else if side == 0 {
                    run(source, format!("acl add {acl}"));
                    self.readers[0].insert(user);
                }
            }
            (4, _) if self.fence.is_none() => {
                run(source, format!("acl add {FREEZE} {name}"));
                self.fence = Some(false);
            }
            (4, _) => {
                run(target, format!("link unfence l --topic {name}"));
                self.fence.take_if(|it| *it);
            }
            (form, None) => {
                let verb =
                    ["promote l --fence-source", "promote l --producers-stopped", "failover l"]
                        [form - 5];
                run(target, format!("link alter l --topic {name}"));
                run(target, format!("link {verb} --topic {name}"));
                self.fence = self.fence.or((form == 5).then_some(true));
                self.moved_at = Some(self.records[0].len());
            }
            (form, Some(end)) => {
                if form > 5 && self.records[0].len() == end {
                    run(target, format!("link rollback l --topic {name}"));
                    self.records[0] = self.records[1].clone();
                    self.fence.take_if(|it| *it);
                }
                run(target, format!("mirror resync {name} --truncate"));
                self.moved_at = None;
            }
        }
        if self.moved_at.is_none() {
            (self.records[1], self.readers[1]) = (self.records[0].clone(), self.readers[0].clone());
        }
    }

    async fn judge(&self, server: &Server, side: usize) {
        let name = self.name;
        let records = self.records[side].iter().enumerate().map(|(at, it)| format!("{at}:{it}"));
        becomes(name, Vec::from_iter(records).join(" "), async || server.read(name).await.records)
            .await;
        let readers = self.readers[side].iter().map(|it| format!("Allow u{it} {name}"));
        let fence = self.fence.filter(|_| side == 0).map(|_| format!("Deny * {name}"));
        let found = server.acls().into_iter().filter(|it| it.ends_with(name));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(readers.chain(fence)), "side {side}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_clusters_agree_with_the_model() {
    for seed in 1..=std::env::var("KONTIKI_STAGED_SEEDS").map_or(1, |it| it.parse().unwrap()) {
        println!("seed {seed}");
        let ((source, mut target), mut random) = (linked(&TOPICS).await, Seeded(seed));
        let records = [0, 1].map(|_| vec!["a".to_owned(), "b".to_owned()]);
        let mut all = TOPICS.map(|name| Application {
            name,
            records: records.clone(),
            ..Application::default()
        });
        for _ in 0..25 {
            all[random.below(TOPICS.len())].step([&source, &target], &mut random).await;
            if random.below(8) == 0 {
                target.crash().await;
            }
            target.pass();
            for it in &all {
                it.judge(&source, 0).await;
                it.judge(&target, 1).await;
            }
        }
        target.finish();
    }
}
