//! The seeded simulator: whole clusters in one thread, in virtual time (design D12, reliability.md 3).
//!
//! Whole nodes run, without their listeners. Time, tasks, network and disks are simulated (`world`). Each seed draws a
//! cluster, a load and faults; then everything heals and must come together.
//!
//! The core workload checks the invariants after every step. `WORKLOAD=mixed` judges more features by a model (`mixed`).
//!
//! `SEED=n` runs one seed and tells what happened (`RUST_LOG=debug`: all of it), `N=n` so many. `DRILL=1` puts old bugs
//! back, each of which must be found within N seeds; `DRILL=Name` only that one. Without any: a short run for `make test-all`.
//! A drill of the core workload begins at SEED, and tells what happened if that equals N.

#![expect(clippy::disallowed_methods, reason = "how long a run takes is told in real time")]

#[path = "../../raft-tests/invariants/mod.rs"]
mod invariants;

mod clients;
mod cluster;
mod finalization;
mod losses;
mod majority;
mod mixed;
mod nemesis;
mod run;
mod truth;
mod world;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use kontiki_protocol::types::mutants::{Mutant, Regression};
use parking_lot::Mutex;

/// Rare paths that a long run must have taken. Not among them: "a batch of another basis is dropped", which only a controller
/// with a bug could come to, as it proposes one batch at a time and begins from what its own term has committed.
const PATHS: &[&str] = &[
    "a file is lost",
    "a follower drops a tail below the log start of its leader",
    "a follower gets the producers of deleted records",
    "a follower starts over at the log start of its leader",
    "a follower steps back by more than one epoch",
    "a follower truncates",
    "a high watermark waits for more replicas in sync",
    "a journal restores records",
    "a leader is elected by comparing logs",
    "a leader without a majority makes way",
    "a log directory is rolled back",
    "a majority has synced more",
    "a metadata directory is rolled back",
    "a node dies within a storage call",
    "a partition has no leader",
    "a power loss is rehearsed",
    "a proposed member is not eligible",
    "a push comes for a subscription that has ended",
    "a record is committed before all replicas have synced it",
    "a replica uses a catch-up stream",
    "a slow member is to leave the ISR",
    "a snapshot of the leader is installed",
    "a subscription is older than the present one",
    "acknowledged records are lost, and reported",
    "an ISR change came too late",
    "an ISR change comes twice",
    "an ISR change is refused as a whole",
    "an active controller is deposed",
    "an earlier life subscribes",
    "an eligible leader outside the ISR is elected",
];

/// So many seeds must take all of [`PATHS`]. The rarest is taken once in about 2,000.
const FULL_RUN: u64 = 20_000;

/// A run of many seeds ends after so many violations.
const FAILED_MAX: u64 = 10;

/// The seeds of a short run of the mixed workload: each subject, and one replay.
const MIXED_SEEDS: u64 = 11;

/// The regressions that the core workload must find.
fn of_storage() -> impl Iterator<Item = Regression> {
    [Regression::TrustBegunFlush, Regression::SkipRecoveredSync, Regression::SkipTruncationSync]
        .into_iter()
        .chain(majority::BUGS)
        .chain([Regression::VoteWhenStale, Regression::KeepNoLosses])
}

fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn main() {
    let count = number("N");
    if let Some(name) = text("DRILL") {
        return drill(&name, count.unwrap_or(3000));
    }
    match (text("WORKLOAD").as_deref(), number("SEED"), count) {
        (Some("mixed"), Some(seed), None) => mixed::tell(seed),
        (Some("mixed"), first, _) => mixed::seeds(first.unwrap_or(1), count.unwrap_or(MIXED_SEEDS)),
        (None, None, None) => {
            core(None);
            mixed::seeds(1, MIXED_SEEDS);
        }
        (None | Some("core"), ..) => core(count),
        (Some(other), ..) => exit_with(&format!("WORKLOAD={other}: expected core or mixed")),
    }
}

fn exit_with(message: &str) -> ! {
    println!("{message}");
    std::process::exit(1);
}

fn core(count: Option<u64>) {
    match (number("SEED"), count) {
        (Some(seed), None) => {
            if std::env::var_os("RUST_LOG").is_some() {
                world::init_logging();
            }
            let run = || run::run(seed, None, true);
            match run().and_then(|done| Ok((done, run()?))) {
                Ok((done, again)) => {
                    check_replay(seed, (done.trace, &done.history), (again.trace, &again.history));
                }
                Err(failure) => fail(seed, &failure),
            }
            println!("seed {seed} holds");
        }
        (first, count) => seeds(first.unwrap_or(1), count.unwrap_or(20)),
    }
}

fn fail(seed: u64, failure: &run::Failure) -> ! {
    for line in &failure.history {
        println!("{line}");
    }
    println!("seed {seed} fails: {}", failure.reason);
    println!("again, and with all that happened: make sim SEED={seed}");
    std::process::exit(1);
}

/// The same seed is the same history, to the last step.
fn check_replay(seed: u64, (trace, history): (u64, &[String]), again: (u64, &[String])) {
    if trace == again.0 {
        return;
    }
    let same = history.iter().zip(again.1).take_while(|(line, again)| line == again).count();
    for line in &history[..same] {
        println!("{line}");
    }
    println!("then either {:?}", history.get(same));
    println!("or          {:?}", again.1.get(same));
    exit_with(&format!("seed {seed} does not replay"));
}

/// Does something for every number below `count`, on all cores: a run needs one thread and knows of no other.
fn spread(count: u64, work: impl Fn(u64) + Sync) {
    let next = AtomicU64::new(0);
    let share = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return;
            }
            work(number);
        }
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for _ in 0..threads {
            let thread = thread::Builder::new().stack_size(8 << 20);
            thread.spawn_scoped(scope, share).expect("a thread");
        }
    });
}

#[derive(Default)]
struct Total {
    steps: u64,
    acknowledged: usize,
    failed: u64,
    paths: BTreeMap<&'static str, u64>,
}

fn seeds(first: u64, count: u64) {
    let started = Instant::now();
    let paths = PATHS.iter().map(|path| (*path, 0)).collect();
    let total = Mutex::new(Total { paths, ..Total::default() });
    spread(count, |number| {
        if total.lock().failed >= FAILED_MAX {
            return;
        }
        let seed = first + number;
        let mut outcome = run::run(seed, None, false);
        // Every fiftieth: byte for byte the same again.
        if let Ok(done) = &outcome
            && seed.is_multiple_of(50)
            && run::run(seed, None, false).map(|again| again.trace).ok() != Some(done.trace)
        {
            outcome = Err(run::Failure::new("it does not replay"));
        }
        let mut total = total.lock();
        match outcome {
            Ok(done) => {
                total.steps += done.steps;
                total.acknowledged += done.acknowledged;
                for (path, taken) in done.paths {
                    *total.paths.entry(path).or_default() += taken;
                }
            }
            Err(failure) => {
                total.failed += 1;
                println!("seed {seed} fails: {}", failure.line());
            }
        }
        if seed.is_multiple_of(1000) {
            println!("about seed {seed}: {} violations, {:.0?}", total.failed, started.elapsed());
        }
    });
    let Total { steps, acknowledged, failed, paths } = total.into_inner();
    println!("{count} seeds from {first}: {failed} violations, in {:.1?}", started.elapsed());
    println!("{steps} steps, {acknowledged} acknowledged records");
    for (path, taken) in &paths {
        println!("{taken:>10}  {path}");
    }
    let missed: Vec<_> = paths.iter().filter(|(_, taken)| **taken == 0).map(|(p, _)| *p).collect();
    if failed > 0 {
        println!("one by one, with what happened: make sim SEED=...");
        std::process::exit(1);
    }
    if count >= FULL_RUN && !missed.is_empty() {
        println!("never taken: {missed:?}");
        std::process::exit(1);
    }
}

/// An old bug, and so the workload that must find it.
#[derive(Clone, Copy)]
enum Bug {
    Core(Mutant),
    Storage(Regression),
    Mixed(Regression),
}

impl Bug {
    fn name(self) -> String {
        match self {
            Self::Core(mutant) => format!("{mutant:?}"),
            Self::Storage(regression) | Self::Mixed(regression) => format!("{regression:?}"),
        }
    }
}

/// Every old bug, or the one with this name, must be found by a seed that nothing else is wrong with.
fn drill(name: &str, count: u64) {
    let all = || {
        let of_core = Mutant::every().map(Bug::Core).chain(of_storage().map(Bug::Storage));
        of_core.chain(mixed::regressions().map(Bug::Mixed))
    };
    let is_wanted = |bug: &Bug| name == "1" || name.split(',').any(|it| it == bug.name());
    let bugs: Vec<Bug> = all().filter(is_wanted).collect();
    if bugs.len() < name.split(',').count() {
        let names: Vec<String> = all().map(Bug::name).collect();
        exit_with(&format!("DRILL={name}: expected 1 or one of {}", names.join(", ")));
    }
    let survivors = Mutex::new(Vec::new());
    spread(bugs.len() as u64, |number| {
        let bug = bugs[usize::try_from(number).expect("a few")];
        let is_found = match bug {
            Bug::Core(mutant) => finds(&bug.name(), Some(mutant), None, count),
            Bug::Storage(regression) => finds(&bug.name(), None, Some(regression), count),
            Bug::Mixed(regression) => mixed::finds(regression, count),
        };
        survivors.lock().extend((!is_found).then(|| bug.name()));
    });
    let survivors = survivors.into_inner();
    if !survivors.is_empty() {
        exit_with(&format!("these old bugs are not proven to be found: {survivors:?}"));
    }
}

fn finds(name: &str, mutant: Option<Mutant>, regression: Option<Regression>, count: u64) -> bool {
    Regression::put_back(regression);
    let started = Instant::now();
    let found = (number("SEED").unwrap_or(1)..=count).find_map(|seed| {
        run::run(seed, mutant, number("SEED") == Some(count)).err().map(|why| (seed, why))
    });
    Regression::put_back(None);
    let took = started.elapsed();
    let Some((seed, failure)) = found else {
        println!("{name}: SURVIVED {count} seeds, {took:.1?}");
        return false;
    };
    for line in &failure.history {
        println!("{line}");
    }
    println!("{name}: killed by seed {seed} after {took:.1?}: {}", failure.line());
    let Err(failure) = run::run(seed, None, false) else { return true };
    println!("but without {name} seed {seed} fails too: {}", failure.line());
    false
}
