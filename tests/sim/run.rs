//! One seed: a cluster that starts, works under faults, heals, and is looked at.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kontiki_quorum::database;
use kontiki_protocol::types::mutants::{Mutant, mutate};
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::simulation::{World, take_marks, with_world};

use crate::cluster::{Cluster, Plan};
use crate::{clients, finalization, losses, nemesis};

pub(crate) struct Done {
    pub(crate) trace: u64,
    /// What happened, if it was to be told.
    pub(crate) history: Vec<String>,
    pub(crate) steps: u64,
    pub(crate) acknowledged: usize,
    /// How often each rare path was taken.
    pub(crate) paths: BTreeMap<&'static str, u64>,
}

pub(crate) struct Failure {
    pub(crate) reason: String,
    pub(crate) history: Vec<String>,
}

impl Failure {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), history: Vec::new() }
    }

    /// What was broken, in short.
    pub(crate) fn line(&self) -> String {
        let line: String = self.reason.lines().collect::<Vec<_>>().join(" ");
        line.chars().take(300).collect()
    }
}

/// Virtual time in which a healed cluster must be whole.
const HEALED_WITHIN: Duration = Duration::from_secs(60);

/// A path that no run may take. New metadata would hide it, by starting the follower again.
const FORBIDDEN: &str = "a follower stops on an error";

/// More steps than ever happen at one moment.
pub(crate) const STEPS_AT_ONCE_MAX: u64 = 100_000;

/// With `tell`, a failure comes with what happened before it.
pub(crate) fn run(seed: u64, mutant: Option<Mutant>, tell: bool) -> Result<Done, Failure> {
    let root = new_root(seed);
    take_marks();
    mutate(mutant);
    if !tell {
        quiet_panics();
    }
    World::begin(seed, tell);
    let plan = Plan::draw(&mut Seeded(seed ^ 0x5eed));
    with_world(|world| world.note(|| format!("{plan:?}")));
    let cluster = Cluster::new(plan, root.clone());
    let outcome = catch_unwind(AssertUnwindSafe(|| simulate(&cluster)));
    let acknowledged = cluster.acknowledged();
    cluster.end();
    drop(cluster);
    let (trace, history) = catch_unwind(World::end).unwrap_or_default();
    database::forget_all();
    mutate(None);
    let _ = std::fs::remove_dir_all(&root);
let paths = take_marks();
    match outcome {
        Ok(_) if paths.contains_key(FORBIDDEN) => Err(Failure { reason: FORBIDDEN.to_owned(), history }),
        Ok(steps) => Ok(Done { trace, history, steps, acknowledged, paths }),
        Err(panic) => Err(Failure { reason: panic_text(&*panic), history }),
    }
}

/// Where the files of one run go. The length of the path is the same in every run.
/// A replay gets the same path, because it can reach the metadata and so the trace.
pub(crate) fn new_root(seed: u64) -> PathBuf {
    static THREADS: AtomicU64 = AtomicU64::new(0);
    thread_local!(static THREAD: u64 = THREADS.fetch_add(1, Ordering::Relaxed));
    let memory = Path::new("/dev/shm");
    let base = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() };
    let thread = THREAD.with(|it| *it);
    base.join(format!("kontiki-sim-{:010}-{thread:04}-{seed:016x}", std::process::id()))
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|it| (*it).to_owned())).unwrap_or_default()
}

fn simulate(cluster: &Cluster) -> u64 {
    let mut steps = 0;
    let mut last_move = (Duration::ZERO, 0);
    let mut go = |until: &dyn Fn() -> bool, what: &str, within: Duration| {
        let deadline = with_world(|world| world.elapsed()) + within;
        // Not after every step: it may have to look at everything.
        while steps % 16 != 0 || !until() {
            assert!(cluster.step(), "nothing can happen any more: {what}");
            steps += 1;
            let now = with_world(|world| world.elapsed());
            if now > last_move.0 {
                last_move = (now, steps);
            }
            assert!(steps - last_move.1 < STEPS_AT_ONCE_MAX, "time stands still: {what}");
            assert!(now < deadline, "not within {within:?}: {what} ({})", cluster.describe());
        }
    };
    cluster.start_all();
    go(&|| cluster.is_whole(), "the cluster forms", HEALED_WITHIN);
    clients::start(cluster);
    go(&|| cluster.has_topic(), "the topic is made", HEALED_WITHIN);
    nemesis::start(cluster);
    finalization::start(cluster);
    go(&|| cluster.nemesis_is_done(), "the faults end", Duration::from_secs(600));
    cluster.heal();
    go(&|| cluster.is_whole(), "every broker is unfenced and every replica in sync", HEALED_WITHIN);
    go(&|| finalization::is_done(cluster), "every node has the newest level", HEALED_WITHIN);
    for _ in 0..if cluster.plan.spoils_disks() { 2 } else { 0 } {
        let is_done = Arc::new(AtomicBool::new(false));
        let (victim, done) = (cluster.clone(), is_done.clone());
        let spoiling = async move {
            victim.spoil_disk().await;
            done.store(true, Ordering::Relaxed);
        };
        with_world(|world| world.spawn_in(0, spoiling));
        let is_repaired = || is_done.load(Ordering::Relaxed) && cluster.is_whole();
        go(&is_repaired, "a spoiled disk is repaired", HEALED_WITHIN);
    }
    let acknowledged = cluster.acknowledged();
    go(&|| cluster.acknowledged() > acknowledged + 3, "writes are acknowledged", HEALED_WITHIN);
    cluster.stop_clients();
    go(&|| cluster.is_quiet(), "the replicas become equal", HEALED_WITHIN);
    cluster.check_end();
    let is_done = Arc::new(AtomicBool::new(false));
    let (faults, done) = (losses::run(cluster.clone()), is_done.clone());
    let losing = async move {
        faults.await;
        done.store(true, Ordering::Relaxed);
    };
    with_world(|world| world.spawn_in(0, losing));
    go(&|| is_done.load(Ordering::Relaxed), "losses are reported", Duration::from_secs(600));
    steps
}

/// A violation is reported once, by its seed.
pub(crate) fn quiet_panics() {
    static QUIET: std::sync::Once = std::sync::Once::new();
    QUIET.call_once(|| std::panic::set_hook(Box::new(|_| {})));
}
