//! The mixed workload: runs random operations and faults against real nodes in virtual time, and checks the results
//! against a reference model. The generator of these steps and the model are in `kontiki_verify::model`.
//!
//! Clients call the broker directly, bypassing the listeners and the request layer.

mod access;
mod deleted;
mod driver;
mod faults;
mod groups;
mod limits;
mod link;
mod maintenance;
mod old_metadata;
pub(crate) mod operator;
mod producers;
mod progress;
mod protection;
mod reads;
mod requests;
mod schemas;
mod slips;
mod store;
mod tails;
mod tier;
mod usage;
mod validation;
mod verdict;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use kontiki_broker::broker::simulated_tier::check_evictions;
use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use kontiki_net::bucket;
use kontiki_protocol::types::mutants::Regression;
use kontiki_protocol::types::simulation::{World, take_marks};
use kontiki_quorum::database;
use kontiki_verify::model::{
    Anomaly, Capabilities, Coverage, FaultKind, Finding, Limiter, Model, OpKind, Registrar, Setup,
    Shape, Tiers,
};
use parking_lot::Mutex;

use self::driver::Driver;
use self::store::Bucket;
use self::tier::Tiering;
use crate::run::{STEPS_AT_ONCE_MAX, new_root, panic_text, quiet_panics};
use crate::world::{Cluster, Layout, elapsed, init_logging, note};
use crate::{exit_with, spread, text};

/// The regressions (known bugs that a test can switch back on) that only `kontiki chaos --workload mixed` reaches: they
/// need backups, a disk that fills as it is written, or several log directories.
const OUT_OF_REACH: [Regression; 3] = [
    Regression::RestoreOverwritesDefaults,
    Regression::MoveIntoReservedSpace,
    Regression::LoseEmptyReplicas,
];

/// The regressions (known bugs that a test can switch back on) that only a run with a cluster link can find.
const OF_LINKS: [Regression; 4] = [
    Regression::TrustTruncatedSource,
    Regression::IgnoreMissedTombstones,
    Regression::TrustMirroredProducers,
    Regression::KeepMirroredTransactions,
];

/// The regressions (known bugs that a test can switch back on) that only a run with tiered storage can find.
const OF_TIERS: [Regression; 10] = [
    Regression::EvictBeforeUpload,
    Regression::CommitWithoutFencing,
    Regression::SweepUnsettledObjects,
    Regression::TrustUploads,
    Regression::IgnorePins,
    Regression::UploadWithoutAborts,
    Regression::CleanTieredTombstones,
    Regression::EvictWithoutProof,
    Regression::ForgetEvictions,
    Regression::CommitUnmarkedObjects,
];

/// Narrows the search for `regression`: returns the part of a seed's run that finds it, and the name prefix of the
/// feature set that the seed must stress. `(None, "")` runs all of every seed.
fn shortcut(regression: Regression) -> (Option<Part>, &'static str) {
    match regression {
        Regression::ExpireByOldConfigs => (Some(Part::Steps), "retention"),
        Regression::TrustOwnClock => (Some(Part::Steps), "clocks"),
        Regression::IgnoreFailingWrites => (Some(Part::Partial), ""),
        Regression::EndWaitsAlone
        | Regression::ObeyOwnRetention
        | Regression::AwaitDeletedTopics
        | Regression::TrustOpenTransactions => (Some(Part::Slips), ""),
        Regression::CountReplacedVoter => (Some(Part::Stops), ""),
        _ => (None, ""),
    }
}

/// Once this many seeds of a run have had a cluster link, the run must have covered all code paths in [`link::PATHS`].
/// The same holds for the code paths of tiered storage, of the schema registry and of teams.
const FULL_RUN: u64 = 200;

/// Which seeds (none, some or all) run an optional feature, such as a cluster link, alongside the random workload.
#[derive(Clone, Copy)]
enum Share {
    None,
    Some,
    All,
}

impl Share {
    fn from_environment(name: &str) -> Self {
        match text(name).as_deref() {
            None => Self::Some,
            Some("all") => Self::All,
            Some("none") => Self::None,
            Some(other) => exit_with(&format!("{name}={other}: expected all or none")),
        }
    }

    fn includes(self, is_its_turn: bool) -> bool {
        match self {
            Self::None => false,
            Self::Some => is_its_turn,
            Self::All => true,
        }
    }
}

/// A phase of one seed's simulation that can be run on its own.
#[derive(Clone, Copy)]
enum Part {
    /// Checks that the cluster makes progress, and reports the right node as faulty, while one node keeps running but
    /// works only in part.
    Partial,
    /// Stops nodes one after the other, as `safe-to-stop` allows.
    Stops,
    /// Runs the rounds of random operations and faults.
    Steps,
    /// Draws mistaken configs, short disks and deletions around a topic that must keep its records. It needs settings of
    /// its own, so it runs in a second cluster.
    Slips,
}

/// Every seed that is a multiple of this also runs [`Part::Slips`].
const WITH_SLIPS: u64 = 4;

impl Part {
    fn from_environment() -> Option<Self> {
        let named = [
            ("PARTIAL", Self::Partial),
            ("STOPS", Self::Stops),
            ("STEPS", Self::Steps),
            ("SLIPS", Self::Slips),
        ];
        named.into_iter().find_map(|(name, part)| match text(name)?.as_str() {
            "only" => Some(part),
            other => exit_with(&format!("{name}={other}: expected only")),
        })
    }
}

/// Returns true if the name of the feature set that this seed stresses begins with `prefix`.
fn has_subject(seed: u64, prefix: &str) -> bool {
    Setup::draw(seed, &capabilities()).subject.starts_with(prefix)
}

#[derive(Clone, Copy)]
struct Extras {
    only: Option<Part>,
    links: Share,
    tiers: Share,
    schemas: Share,
    /// Limits, roles and console logins.
    teams: Share,
}

impl Extras {
    fn from_environment() -> Self {
        Self {
            only: Part::from_environment(),
            links: Share::from_environment("LINKS"),
            tiers: Share::from_environment("TIERS"),
            schemas: Share::from_environment("SCHEMAS"),
            teams: Share::from_environment("TEAMS"),
        }
    }
}

/// Every seed that is a multiple of this runs twice, and must take the same steps both times.
const REPLAYED: u64 = 10;

fn capabilities() -> Capabilities {
    use OpKind::{
        Backup, BulkWrite, MoveLogs, RestoreIntoFresh, RestoreIntoUsed, RetireLogDir, ShareConsume,
    };
    let lacking = [
        Backup,
        BulkWrite,
        MoveLogs,
        RestoreIntoFresh,
        RestoreIntoUsed,
        RetireLogDir,
        ShareConsume,
    ];
    let shape = |(brokers, dedicated_controllers)| Shape { brokers, dedicated_controllers };
    Capabilities {
        ops: OpKind::ALL.iter().copied().filter(|op| !lacking.contains(op)).collect(),
        faults: FaultKind::ALL.iter().copied().filter(|it| *it != FaultKind::SmallDisk).collect(),
        shapes: [(3, 0), (3, 0), (3, 0), (4, 0), (5, 0), (3, 1), (4, 1), (3, 3)].map(shape).into(),
    }
}

/// The result of running one seed.
struct Run {
    findings: Vec<Finding>,
    model: Model,
    subject: &'static str,
    has_link: bool,
    has_registry: bool,
    is_tiered: bool,
    has_teams: bool,
    trace: u64,
    steps: u64,
    history: Vec<String>,
}

impl Run {
    /// A one-line summary of the first anomaly that this run's checks found, if there is one.
    fn failure(&self) -> Option<String> {
        let text = self.findings.first()?.to_string().replace('\n', " ");
        Some(format!("({}) {text:.300}", self.subject))
    }
}

fn run(seed: u64, extras: Extras, regression: Option<Regression>, tell: bool) -> Run {
    let first = run_once(seed, extras, regression, tell);
    if extras.only.is_some() || !seed.is_multiple_of(WITH_SLIPS) || !first.findings.is_empty() {
        return first;
    }
    let slips = run_once(seed, Extras { only: Some(Part::Slips), ..extras }, regression, tell);
    match slips.findings.is_empty() {
        true => Run { trace: first.trace ^ slips.trace, steps: first.steps + slips.steps, ..first },
        false => slips,
    }
}

fn run_once(seed: u64, extras: Extras, regression: Option<Regression>, tell: bool) -> Run {
    if !tell {
        quiet_panics();
    }
    Regression::put_back(regression);
    World::begin(seed, tell);
    let (mut setup, root) = (Setup::draw(seed, &capabilities()), new_root(seed));
    // Older metadata would forget source epochs and cut-overs.
    let has_link =
        extras.links.includes(seed % 4 == 2 && !setup.faults.contains(&FaultKind::OldMetadata));
    let has_registry = extras.schemas.includes(Registrar::suits(&setup));
    setup.faults.retain(|it| !(has_link || has_registry) || *it != FaultKind::OldMetadata);
    let is_tiered = extras.tiers.includes(seed % 5 == 1);
    let has_teams = extras.teams.includes(Limiter::suits(seed));
    let mut tiers = is_tiered.then(|| Tiers::new(seed));
    let mut settings =
        tiers.as_mut().map(|it| it.settings("file:///simulated")).unwrap_or_default();
    settings.extend(
        has_registry.then(|| ("schema.registry.listeners", "http://127.0.0.1:7001".to_owned())),
    );
    settings.push(("usage.sample.interval.ms", "700".to_owned()));
    let mut settings = [setup.settings(), settings].concat();
    if matches!(extras.only, Some(Part::Slips)) {
        let own = slips::settings();
        settings.retain(|(key, _)| own.iter().all(|it| it.0 != *key));
        settings.extend(own);
    }
    let layout = Layout {
        shape: setup.shape,
        voters: 3,
        flush_pause_ms: 30,
        interrupts_truncations: false,
        first_level: FORMAT_LEVEL_MAX,
    };
    let cluster = Cluster::new(layout, settings, root.clone());
    let tiering =
        tiers.map(|tiers| Tiering { bucket: Bucket::new(&cluster), tiers, pins: Vec::new() });
    check_evictions(tiering.as_ref().map(|it| it.bucket.eviction_check()));
    bucket::simulated::install(tiering.as_ref().map(|it| Arc::new(it.bucket.clone()) as _));
    let (mut model, mut steps) = (Model::new(&setup), 0);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let findings = block_on(
            &cluster,
            Driver::new(&cluster, &setup, &mut model, tiering, has_teams).run(
                extras.only,
                has_link,
                has_registry,
            ),
            &mut steps,
        );
        let stray = cluster.idle.metrics().num_alive_tasks();
        assert_eq!(stray, 0, "a broker spawned a task past the simulator; use tasks::spawn_on");
        findings
    }));
    cluster.end();
    bucket::simulated::install(None);
    check_evictions(None);
    kontiki_broker::link::simulated::install(None);
    let (trace, history) = catch_unwind(World::end).unwrap_or_default();
    database::forget_all();
    Regression::put_back(None);
    let _ = std::fs::remove_dir_all(&root);
    let findings = outcome.unwrap_or_else(|panic| {
        vec![Finding::new(Anomaly::NodeDown, None, format!("panic: {}", panic_text(&*panic)))]
    });
    let subject = setup.subject;
    Run {
        findings,
        model,
        subject,
        has_link,
        has_registry,
        is_tiered,
        has_teams,
        trace,
        steps,
        history,
    }
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs the simulated world until `driver` completes. The driver is not a task of that world, so it may borrow.
fn block_on<T>(cluster: &Cluster, driver: impl Future<Output = T>, steps: &mut u64) -> T {
    let woken = Arc::new(Woken(AtomicBool::new(true)));
    let (waker, mut driver) = (Waker::from(woken.clone()), pin!(driver));
    let mut last_time = Duration::ZERO;
    loop {
        if woken.0.swap(false, Ordering::Relaxed)
            && let Poll::Ready(output) = driver.as_mut().poll(&mut Context::from_waker(&waker))
        {
            return output;
        }
        assert!(cluster.step(), "nothing can happen any more");
        *steps += 1;
        if steps.is_multiple_of(STEPS_AT_ONCE_MAX) {
            assert!(std::mem::replace(&mut last_time, elapsed()) < last_time, "time stands still");
        }
    }
}

/// Runs one seed. If it fails, prints its full history and exits.
pub(crate) fn tell(seed: u64) {
    let logs = std::env::var_os("RUST_LOG").is_some();
    if logs {
        init_logging();
    }
    let extras = Extras::from_environment();
    let first = run(seed, extras, None, true);
    if first.findings.is_empty() {
        let again = run(seed, extras, None, true);
        crate::check_replay(seed, (first.trace, &first.history), (again.trace, &again.history));
        return println!("mixed seed {seed} holds");
    }
    if !logs {
        println!("{}", first.history.join("\n"));
    }
    println!("{}", first.model.explain(&first.findings));
    std::process::exit(1);
}

#[derive(Default)]
struct Total {
    steps: u64,
    coverage: Coverage,
    linked_seeds: u64,
    tiered_seeds: u64,
    registry_seeds: u64,
    team_seeds: u64,
    paths: BTreeMap<&'static str, u64>,
    failed: BTreeMap<u64, String>,
}

/// Runs `count` seeds, and exits if one fails.
pub(crate) fn seeds(first: u64, count: u64) {
    let (started, total) = (Instant::now(), Mutex::new(Total::default()));
    let extras = Extras::from_environment();
    let subject = text("SUBJECT").unwrap_or_default();
    let wanted = Vec::from_iter((first..first + count).filter(|it| has_subject(*it, &subject)));
    if wanted.is_empty() {
        exit_with(&format!("none of the {count} seeds from {first} has that SUBJECT"));
    }
    let count = wanted.len() as u64;
    spread(count, |number| {
        let seed = wanted[usize::try_from(number).expect("an index")];
        take_marks();
        let mut done = run(seed, extras, None, false);
        let marks = take_marks();
        if seed.is_multiple_of(REPLAYED) && run(seed, extras, None, false).trace != done.trace {
            let text = "the seed does not replay".to_owned();
            done.findings.insert(0, Finding::new(Anomaly::Phantom, None, text));
        }
        let mut total = total.lock();
        total.steps += done.steps;
        total.coverage.merge(done.model.coverage());
        total.linked_seeds += u64::from(done.has_link);
        total.tiered_seeds += u64::from(done.is_tiered);
        total.registry_seeds += u64::from(done.has_registry);
        total.team_seeds += u64::from(done.has_teams);
        marks.into_keys().for_each(|path| *total.paths.entry(path).or_default() += 1);
        if let Some(failure) = done.failure() {
            println!("mixed seed {seed} fails: {failure}");
            total.failed.insert(seed, done.model.explain(&done.findings));
        }
    });
    let Total {
        steps,
        coverage,
        linked_seeds,
        tiered_seeds,
        registry_seeds,
        team_seeds,
        paths,
        failed,
    } = total.into_inner();
    println!("{}", coverage.report(&capabilities()));
    let features = [
        ("a link", linked_seeds, link::PATHS),
        ("tiered storage", tiered_seeds, tier::PATHS),
        ("a schema registry", registry_seeds, validation::PATHS),
        ("limits and roles", team_seeds, access::PATHS),
    ];
    for (feature, seeds, due) in features {
        println!("{seeds} seeds had {feature}, and so many of them reached these situations:");
        due.iter().for_each(|path| println!("{:>10}  {path}", paths.get(path).unwrap_or(&0)));
    }
    let (violations, took) = (failed.len(), started.elapsed());
    println!(
        "{count} mixed seeds from {first}: {violations} violations, {steps} steps, in {took:.1?}"
    );
    if let Some((seed, explanation)) = failed.first_key_value() {
        println!("{explanation}");
        let given = ["LINKS", "TIERS", "SCHEMAS", "TEAMS", "PARTIAL", "STOPS", "STEPS", "SLIPS"]
            .map(|name| text(name).map(|it| format!(" {name}={it}")));
        let given = String::from_iter(given.into_iter().flatten());
        println!("again, with all that happened: make sim WORKLOAD=mixed{given} SEED={seed}");
        std::process::exit(1);
    }
    for (feature, seeds, due) in features {
        if seeds >= FULL_RUN && due.iter().any(|it| !paths.contains_key(it)) {
            exit_with(&format!("a situation with {feature} was never reached"));
        }
    }
}

/// The known bugs that, when switched back on, must make some seed of the mixed workload fail.
pub(crate) fn regressions() -> impl Iterator<Item = Regression> {
    Regression::every()
        .filter(|it| !OUT_OF_REACH.contains(it) && crate::of_storage().all(|core| core != *it))
}

/// Returns true if one of `count` seeds fails with the regression and passes without it.
pub(crate) fn finds(regression: Regression, count: u64) -> bool {
    let started = Instant::now();
    let share = |of: &[Regression]| if of.contains(&regression) { Share::All } else { Share::None };
    let (only, subject) = shortcut(regression);
    let extras = Extras {
        only: only.or_else(Part::from_environment),
        links: share(&OF_LINKS),
        tiers: share(&OF_TIERS),
        schemas: Share::None,
        teams: share(&[Regression::TrustOldAccess]),
    };
    for seed in (1..=count).filter(|it| has_subject(*it, subject)) {
        let Some(failure) = run(seed, extras, Some(regression), false).failure() else { continue };
        if let Some(other) = run(seed, extras, None, false).failure() {
            println!("{regression:?}: mixed seed {seed} fails without it too: {other}");
            continue;
        }
        let took = started.elapsed();
        println!("{regression:?}: killed by mixed seed {seed} after {took:.1?}: {failure}");
        return true;
    }
    println!("{regression:?}: SURVIVED {count} mixed seeds, {:.1?}", started.elapsed());
    false
}
