//! `kontiki chaos`: breaks a cluster under load, heals it, reads everything back, and judges what its clients saw.
//!
//! ```text
//! cluster ready -> topic -> load runs ......................................... -> final read -> verdict
//!                              fault, heal, rest, fault, heal, ... until the end
//! ```
//! The cluster is one of our own (`kontiki dev`) or a foreign one, with commands that break it. The history is a file
//! that `kontiki check` judges again.

mod act;
mod audit;
mod barrier;
mod clone;
mod disks;
mod faults;
mod load;
mod mishaps;
mod mixed;
mod network;
mod partial;
mod probe;
mod recorder;
mod replicas;
mod rotation;
mod tamper;
mod victim;
mod volume;
mod watch;
mod witness;

use std::fs::{self, File};
use std::io::BufReader;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use futures_util::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::act::{Act, name_of, names_of};
use self::disks::Disks;
use self::faults::{Dice, FaultKind, by_turns};
use self::load::{FINISH_MAX, Load, Plan, Workload};
pub(super) use self::load::{FIRST_REGISTER_KEY, FIRST_SHARE_KEY};
use self::mishaps::Mishaps;
use self::network::Network;
use self::partial::Inquiry;
use self::recorder::Recorder;
use self::replicas::{Target, compare_replicas, wait_for_all_copies};
use self::victim::{Dev, Ground, Own, Victim, blocking};
use self::witness::Witness;
use super::check;
use crate::cli::connect::read_command_config;
use super::dev::Secrets;
use crate::cli::error::Failure;
use crate::cli::output::{Output, Progress, count, say};
use crate::cli::pairs::parse_pair;
use super::report_html;
use crate::checker::{self, Begin, Event, FindingKind, Judgement, Verdict};
use crate::client::{Client, ClientConfig, Protocol, Security};
use crate::types::tasks::boxed;
use crate::types::{random, time};

/// Inject faults into a cluster under load and check the clients' history
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki chaos --duration 2m\n  kontiki chaos --workload mixed --duration 10m\n  kontiki chaos --secure --faults kill,rotate-certificate\n  kontiki chaos --faults kill,pause --seed 7 --out chaos-7\n  kontiki chaos --times 30 --faults kill,pause --target leader\n  kontiki chaos --faults restore-old-copy,lose-file,wrong-checkpoint,clone-node,kill-all\n  kontiki chaos --bootstrap db1:9092 --node 1 --node 2 --node 3 --command 'kill=ssh db{} pkill -9 kontiki' --command 'start=ssh db{} systemctl start kontiki'\n\nCtrl-C stops the faults; a second Ctrl-C stops the final read.\nExit codes: 0 clean, 10 anomalies found or the final read is incomplete, 1 a fault did not happen or could not be undone."
)]
pub struct ChaosArgs {
    /// How long to inject faults: 90s, 30m, 2h
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    duration: Duration,
    /// Instead of --duration: inject each fault this many times, waiting for full ISRs in between
    #[arg(long, value_name = "COUNT", conflicts_with = "duration")]
    times: Option<u32>,
    /// The node that single-node faults hit
    #[arg(long, value_enum, default_value_t = Target::Any)]
    target: Target,
    /// Faults to inject, such as kill,pause,cut; --help lists them all
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', default_value = "all", value_parser = parse_fault, long_help = faults_help())]
    faults: Vec<Option<FaultKind>>,
    /// How long a node or the cluster may take for each step of healing after a fault; at most 5m
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_heal_timeout)]
    heal_timeout: Duration,
    /// How long after a partial fault begins all partitions must take writes and the status must name the node
    #[arg(long, value_name = "TIME", default_value = PROGRESS_TIMEOUT, value_parser = parse_duration, conflicts_with = "bootstrap")]
    progress_timeout: Duration,
    /// Random seed; the same seed repeats the same faults
    #[arg(long)]
    seed: Option<u64>,
    /// Directory for history.jsonl, report.html and the local cluster's data [default: chaos-SEED]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Number of nodes in the local cluster [default: 3; with --workload mixed, drawn for each seed]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Base port of the local cluster, as in `kontiki dev`
    #[arg(long, value_name = "PORT", default_value_t = 9591, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    base_port: u16,
    /// A setting for every node of the local cluster; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Run the local cluster with TLS, SASL and ACLs, as `kontiki dev --secure` does
    #[arg(long, conflicts_with_all = ["bootstrap", "command_config", "node", "command"])]
    secure: bool,
    /// Test this existing cluster instead of starting a local one; the test's topics stay there
    #[arg(long, value_name = "HOST:PORT,...", requires = "node")]
    bootstrap: Option<String>,
    /// Kafka client properties file with the security settings for --bootstrap
    /// [env: KONTIKI_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE", requires = "bootstrap")]
    command_config: Option<PathBuf>,
    /// A node id of the existing cluster; may be repeated
    #[arg(long, value_name = "ID", requires = "bootstrap")]
    node: Vec<i32>,
    /// Client protocol: native or kafka
    #[arg(long, value_name = "PROTOCOL", value_parser = parse_protocol, default_value = "native")]
    protocol: Protocol,
    /// Shell command for an action (kill, start, pause, resume, power-off, power-on, ...); {} is the node id
    #[arg(long, value_name = "ACT=COMMAND", value_parser = parse_pair, requires = "bootstrap")]
    command: Vec<(String, String)>,
    /// Client workloads [default: all that the protocol supports, except share and mixed]
    #[arg(long, value_enum, value_delimiter = ',')]
    workload: Vec<Workload>,
    /// With --workload mixed: mirror each cluster into a second one through a cluster link, and cut over at the end
    #[arg(long)]
    link: bool,
    /// With --workload mixed: tier topics into a directory that is away at times
    #[arg(long)]
    tiered: bool,
    /// Partitions of each topic
    #[arg(long, default_value_t = LOAD_DEFAULTS[0], value_parser = clap::value_parser!(u32).range(1..=1000))]
    partitions: u32,
    /// Producers; each writes into one partition
    #[arg(long, default_value_t = LOAD_DEFAULTS[1], value_parser = clap::value_parser!(u32).range(1..=500))]
    producers: u32,
    /// Consumers; each reads all partitions. The share group has three members for each, at most 200
    #[arg(long, default_value_t = LOAD_DEFAULTS[2], value_parser = clap::value_parser!(u32).range(1..=100))]
    consumers: u32,
    /// Total records per second
    #[arg(long, default_value_t = LOAD_DEFAULTS[3], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Record size in bytes
    #[arg(long, default_value_t = LOAD_DEFAULTS[4], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    size: u32,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

const PROGRESS_TIMEOUT: &str = "30s";
/// Between two changes of the bar.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node that was cut off may take to learn what it missed.
const SETTLE: Duration = Duration::from_secs(3);
/// How long the final read may take when the verdict is already known.
const FINISH_VIOLATED_MAX: Duration = Duration::from_secs(20);

pub async fn run(args: ChaosArgs) -> Result<(), Failure> {
    let workloads = workloads(&args)?;
    let seed = args.seed.unwrap_or_else(|| random::seed() >> 32);
    let out = args.out.clone().unwrap_or_else(|| PathBuf::from(format!("chaos-{seed}")));
    if workloads.contains(&Workload::Mixed) {
        return Box::pin(mixed::run(&args, seed, &out)).await;
    }
    if args.link || args.tiered {
        return Err(Failure::usage("--link and --tiered need --workload mixed"));
    }
    let cannot = |error| Failure::refused(format!("cannot write to {}: {error}", out.display()));
    fs::create_dir_all(&out).map_err(cannot)?;
    let history = out.join("history.jsonl");
    if history.exists() {
        return Err(Failure::refused(format!(
            "{} already exists; choose another directory with --out",
            history.display()
        )));
    }
    let recorder = Recorder::create(&history).map_err(cannot)?;
    let running = async {
        let Some(bootstrap) = &args.bootstrap else {
            return run_own(&args, seed, workloads, &out, &recorder).await;
        };
        let mut victim = foreign(&args)?;
        let kinds = possible(&args.faults, &victim)?;
        let from_variable = std::env::var_os("KONTIKI_COMMAND_CONFIG").filter(|it| !it.is_empty());
        let file = args.command_config.clone().or(from_variable.map(Into::into));
        let access = Access::new(bootstrap, file)?;
        torment(&args, seed, workloads, &mut victim, &kinds, access, &recorder).await
    };
    let done = running.await;
    if let Err(why) = &done
        && recorder.has_begun()
        && !recorder.has_violation()
    {
        recorder.record_finding(FindingKind::Inconclusive, &why.to_string());
    }
    recorder.finish().map_err(cannot)?;
    if done.is_err() && fs::metadata(&history).is_ok_and(|history| history.len() == 0) {
        // It never began, and shall not keep the next run from this directory.
        fs::remove_file(&history).map_err(cannot)?;
        return done;
    }
    // Also when the run broke off: what its clients saw until then counts.
    let judgement = judge(&history, &out.join("report.html"))?;
    let report = &judgement.report;
    let is_history_clean = report.verdict != Verdict::Violated
        && report.is_read_to_end
        && report.counts.has_evidence();
    match (check::show(&judgement, args.output), done) {
        (_, Err(why)) if is_history_clean => Err(why),
        (Err(verdict), Err(why)) => {
            let _ = why.report();
            Err(verdict)
        }
        (judged, done) => judged.and(done),
    }
}

/// How the clients connect.
struct Access<'a> {
    bootstrap: &'a str,
    security: Security,
}

impl<'a> Access<'a> {
    fn new(bootstrap: &'a str, command_config: Option<PathBuf>) -> Result<Self, Failure> {
        let read = command_config.as_deref().map(read_command_config).transpose();
        let read =
            read.map_err(|problem| Failure::usage(format!("--command-config: {problem}")))?;
        Ok(Self { bootstrap, security: read.map(|(security, _)| security).unwrap_or_default() })
    }
}

/// Against a cluster that lives as long as the run.
async fn run_own(
    args: &ChaosArgs,
    seed: u64,
    workloads: Vec<Workload>,
    out: &Path,
    recorder: &Recorder,
) -> Result<(), Failure> {
    let data = out.join("data");
    let mut victim = own(args, &data).await?;
    let kinds = possible(&args.faults, &victim)?;
    say(format_args!("starting {} nodes in {}", args.nodes(), out.display()));
    let (nodes, base_port, set) = (args.nodes(), args.base_port, args.set.clone());
    let (is_secure, has_proxy) = (args.secure, victim.lacks_proxy().is_none());
    let login = is_secure.then(|| Secrets::of(&data).client_file());
    let dev = blocking(move || Dev::start(&data, nodes, base_port, &set, is_secure, has_proxy)).await?;
    let access = Access::new(&dev.bootstrap, login)?;
    let done = torment(args, seed, workloads, &mut victim, &kinds, access, recorder).await;
    victim.calm();
    blocking(move || {
        dev.stop();
        Ok(())
    })
    .await?;
    done
}

/// The defaults of --partitions, --producers, --consumers, --rate and --size.
const LOAD_DEFAULTS: [u32; 5] = [3, 6, 2, 600, 100];

impl ChaosArgs {
    fn nodes(&self) -> u16 {
        self.nodes.unwrap_or(3)
    }

    fn has_load_options(&self) -> bool {
        [self.partitions, self.producers, self.consumers, self.rate, self.size] != LOAD_DEFAULTS
    }

    /// What the load writes to the disk of each node, at most.
    fn load_mebibytes(&self) -> u64 {
        /// Of a record, beside its value.
        const OVERHEAD: u64 = 100;
        /// A second, of all workloads that have a rate of their own.
        const OTHERS: u64 = 64 << 10;
        /// Of a fault that is made by turns, with what it takes to heal and to catch up.
        const TURN_S: u64 = 20;
        // Each record is copied. A share group has its own records, and stores its state.
        let streams = if self.workload.contains(&Workload::Share) { 4 } else { 2 };
        let rate = streams * u64::from(self.rate) * (u64::from(self.size) + OVERHEAD) + OTHERS;
        let seconds = match self.times {
            Some(times) => {
                let all = FaultKind::value_variants().len();
                let kinds: usize = self.faults.iter().map(|kind| kind.map_or(all, |_| 1)).sum();
                u64::from(times) * kinds as u64 * TURN_S
            }
            None => self.duration.as_secs(),
        };
        seconds.saturating_mul(rate) >> 20
    }
}

/// Our own cluster, before it is there.
async fn own(args: &ChaosArgs, data: &Path) -> Result<Victim, Failure> {
    let ids: Vec<i32> = (1..=i32::from(args.nodes())).collect();
    let network = match Network::check_addresses(args.nodes()) {
        Ok(()) => Ok(Network::start(&peers(args.nodes(), args.base_port))?),
        Err(why) => Err(why),
    };
    let wanted = args.faults.iter().any(|kind| kind.is_none_or(FaultKind::needs_volumes));
    let disks = if wanted {
        let (data, ids, load) = (data.to_owned(), ids.clone(), args.load_mebibytes());
        let made = blocking(move || Ok(Disks::make(&data, &ids, load))).await?;
        made.map(Arc::new).map_err(|error| error.to_string())
    } else {
        Err("no disk fault was selected".to_owned())
    };
    let ground = Ground::Own(Own { data: data.to_owned(), network, is_secure: args.secure, disks });
    Ok(Victim::new(ids, ground, args.protocol))
}

/// The peer listeners of our own cluster.
fn peers(nodes: u16, base_port: u16) -> Vec<(i32, SocketAddr)> {
    let port = |id: u16| base_port.saturating_add(100).saturating_add(id);
    (1..=nodes).map(|id| (i32::from(id), (Ipv4Addr::LOCALHOST, port(id)).into())).collect()
}

fn judge(history: &Path, page: &Path) -> Result<Judgement, Failure> {
    let cannot = |path: &Path| {
        let name = path.display().to_string();
        move |error: String| Failure::refused(format!("{name}: {error}"))
    };
    let file = File::open(history).map_err(|error| cannot(history)(error.to_string()))?;
    let report =
        checker::judge(BufReader::new(file)).map_err(|error| cannot(history)(error.to_string()))?;
    fs::write(page, report_html::page(&report)).map_err(|error| cannot(page)(error.to_string()))?;
    say(format_args!("history {}\nreport  {}", history.display(), page.display()));
    Ok(report)
}

fn foreign(args: &ChaosArgs) -> Result<Victim, Failure> {
    let mut commands = std::collections::BTreeMap::new();
    for (name, command) in &args.command {
        let act = Act::from_str(name, false).map_err(|_| {
            let all = names_of(Act::value_variants());
            Failure::usage(format!("--command {name}: unknown action; expected one of {all}"))
        })?;
        commands.insert(act, command.clone());
    }
    Ok(Victim::new(args.node.clone(), Ground::Foreign { commands }, args.protocol))
}

fn workloads(args: &ChaosArgs) -> Result<Vec<Workload>, Failure> {
    let is_possible =
        |workload: &Workload| args.protocol == Protocol::Native || *workload != Workload::Admin;
    if args.workload.is_empty() {
        // Not every cluster has share groups, and not every reader of histories knows their events.
        let all = Workload::value_variants()
            .iter()
            .copied()
            .filter(|it| !matches!(it, Workload::Share | Workload::Mixed));
        return Ok(all.filter(is_possible).collect());
    }
    if let Some(workload) = args.workload.iter().find(|workload| !is_possible(workload)) {
        let name = name_of(workload);
        return Err(Failure::usage(format!(
            "--workload {name} needs the native protocol: Kafka does not guarantee when topic changes become visible"
        )));
    }
    if args.target != Target::Any && args.workload.iter().all(|it| *it == Workload::Admin) {
        let name = name_of(&args.target);
        return Err(Failure::usage(format!(
            "--target {name} needs a workload with a permanent topic"
        )));
    }
    let mut chosen = args.workload.clone();
    // It is the source of the copy.
    if chosen.contains(&Workload::Copy) && !chosen.contains(&Workload::Queue) {
        chosen.push(Workload::Queue);
    }
    Ok(chosen)
}

/// Load, faults, and the final read. All that happens goes into the history.
async fn torment(
    args: &ChaosArgs,
    seed: u64,
    workloads: Vec<Workload>,
    victim: &mut Victim,
    kinds: &[FaultKind],
    Access { bootstrap, security }: Access<'_>,
    recorder: &Recorder,
) -> Result<(), Failure> {
    let config = ClientConfig { protocol: args.protocol, ..ClientConfig::new(&[bootstrap])? };
    let client = Client::connect_secured(config.clone(), &security).await?;
    if victim.is_native {
        let quorum = client.admin().quorum_status().await?;
        victim.voters = quorum.voter_ids();
    }
    recorder.record(&Event::Begin(Begin {
        version: checker::VERSION,
        target: if args.bootstrap.is_some() {
            bootstrap.to_owned()
        } else if args.secure {
            "kontiki dev --secure".to_owned()
        } else {
            "kontiki dev".to_owned()
        },
        workload: names_of(&workloads),
        seed,
        started_ms: time::wall_ms(),
    }));
    let plan = Plan {
        bootstrap: config.clone(),
        security: security.clone(),
        workloads,
        name: format!("chaos-{seed}"),
        partitions: args.partitions,
        producers: args.producers,
        consumers: args.consumers,
        rate: args.rate,
        size: args.size as usize,
    };
    // From now on, it must not leave a cluster broken.
    let mut interrupts = signal(SignalKind::interrupt())
        .map_err(|error| Failure::refused(format!("cannot install the Ctrl-C handler: {error}")))?;
    plan.create_topics(&client).await?;
    let extent = match args.times {
        Some(times) => format!("{} each", count(times as usize, "time")),
        None => format!("for {:?}", args.duration),
    };
    let (faults, load) = (names_of(kinds), names_of(&plan.workloads));
    say(format_args!("seed {seed}: {faults} {extent}, under {load}"));
    let topics = plan.topics();
    let load = Load::start(plan, recorder.clone()).await?;
    let watched = topics.iter().filter_map(|(name, key)| Some((name.clone(), (*key)?)));
    let watcher = Client::connect_secured(config, &security).await?;
    let watching = tokio::spawn(boxed(watch::watch(watcher, watched.collect(), recorder.clone())));
    let broken = break_until_end(args, seed, victim, kinds, &load, &client, &mut interrupts).await;
    victim.calm();
    say(if broken.is_ok() { "healed; reading everything back" } else { "reading everything back" });
    let admin = client.admin();
    let last_look = async {
        tokio::time::sleep(SETTLE).await;
        let mut done = Ok(());
        if broken.is_ok() {
            done = wait_for_all_copies(&admin, victim, Some(&topics)).await;
        }
        let within = match (recorder.has_violation(), &broken) {
            (true, _) => FINISH_VIOLATED_MAX,
            (false, Err(_)) => args.heal_timeout.max(FINISH_VIOLATED_MAX),
            (false, Ok(())) => FINISH_MAX,
        };
        if let Err(why) = load.finish(within).await {
            say(format_args!("the final read is incomplete: {why}"));
        } else if victim.is_native && broken.is_ok() && done.is_ok() {
            done = compare_replicas(&admin, &topics, victim, recorder).await;
        }
        done
    };
    // One that came during the last fault ended the faults, not the read.
    let _ = interrupts.recv().now_or_never();
    let done = tokio::select! {
        done = last_look => done,
        _ = interrupts.recv() => Err(Failure::refused("interrupted before everything was read")),
    };
    watching.abort();
    // What broke the run counts, not what followed from it.
    broken.and(done)
}

/// Ctrl-C ends the faults, and lets the run come to its verdict.
async fn break_until_end(
    args: &ChaosArgs,
    seed: u64,
    victim: &Victim,
    kinds: &[FaultKind],
    load: &Load,
    client: &Client,
    interrupts: &mut Signal,
) -> Result<(), Failure> {
    let end = tokio::time::Instant::now() + args.duration;
    let mut dice = Dice::new(seed);
    let mut mishaps = None;
    if kinds.iter().any(|kind| kind.mishap().is_some()) {
        mishaps = Mishaps::prepare(args, seed, victim, &load.plan, &load.recorder).await?;
    }
    let admin = client.admin();
    let mut witness = None;
    if args.bootstrap.is_some() {
        let (security, voters) = (load.plan.security.clone(), victim.voters.clone());
        witness = Some(Witness::new(admin.clone(), security, voters, args.heal_timeout).await?);
    }
    let progress = async {
        let progress = Progress::start(None, "records acknowledged");
        let mut shown = 0;
        loop {
            let acknowledged = load.acknowledged();
            progress.advance(acknowledged - shown);
            shown = acknowledged;
            tokio::time::sleep(PROGRESS_INTERVAL).await;
        }
    };
    let mut turns = args.times.map(|times| by_turns(kinds, &victim.ids, times).into_iter());
    let faults = async {
        let (mut rest, mut has_injected) = (Duration::ZERO, false);
        loop {
            tokio::select! {
                biased; // No fault comes after it.
                _ = interrupts.recv() => {
                    say("interrupted: no more faults");
                    break;
                }
                () = tokio::time::sleep(rest) => {}
            }
            let drawn = match &mut turns {
                Some(turns) => turns.next(),
                None if tokio::time::Instant::now() < end => dice.draw(kinds, &victim.ids),
                None => None,
            };
            let Some(mut drawn) = drawn else { break };
            rest = drawn.rest;
            // All nodes but one, of a single node.
            if drawn.targets.is_empty() {
                continue;
            }
            let is_careful = drawn.kind.needs_all_copies() || args.times.is_some();
            if is_careful {
                wait_for_all_copies(&admin, victim, None).await?;
            }
            if let [target] = &mut drawn.targets[..] {
                let found = args.target.find(&admin, &load.first_topic(), victim).await?;
                *target = found.unwrap_or(*target);
            }
            if let Some((mishaps, mishap)) = mishaps.as_mut().zip(drawn.kind.mishap()) {
                Box::pin(mishaps.inflict(mishap, &drawn)).await?;
            } else if let (Some(partial), Ground::Own(own)) = (drawn.kind.partial(), &victim.ground)
            {
                Box::pin(Inquiry::run(args, own, load, partial, &drawn)).await?;
            } else {
                Box::pin(drawn.inflict(victim, client, &load.recorder, witness.as_ref())).await?;
            }
            if is_careful {
                wait_for_all_copies(&admin, victim, None).await?;
            }
            has_injected = true;
        }
        // `--times 0` asks for a run without faults.
        let is_done = has_injected || args.times == Some(0);
        is_done.then_some(()).ok_or_else(|| Failure::refused("no fault was injected"))
    };
    tokio::select! {
        done = faults => done,
        () = progress => Ok(()),
    }
}

/// Those that were asked for. What cannot be done is refused, or, when all were asked for, left out and said.
fn possible(asked: &[Option<FaultKind>], victim: &Victim) -> Result<Vec<FaultKind>, Failure> {
    let is_all = asked.contains(&None);
    let all = FaultKind::value_variants().iter().copied();
    let mut asked: Vec<FaultKind> =
        if is_all { all.collect() } else { asked.iter().copied().flatten().collect() };
    if !is_all && asked.contains(&FaultKind::KillAll) {
        asked.extend(asked.clone().into_iter().filter_map(FaultKind::with_kill_all));
    }
    let mut kinds = Vec::new();
    for kind in asked {
        match kind.cannot(victim) {
            None if kinds.contains(&kind) => {}
            None => kinds.push(kind),
            Some(why) if is_all => say(format_args!("skipping {}: {why}", name_of(&kind))),
            Some(why) => {
                return Err(Failure::usage(format!(
                    "cannot inject fault {}: {why}",
                    name_of(&kind)
                )));
            }
        }
    }
    if kinds.is_empty() {
        return Err(Failure::usage(
            "no fault can be injected; define actions for this cluster with --command",
        ));
    }
    Ok(kinds)
}

fn faults_help() -> String {
    let values = FaultKind::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    let lines = values.filter_map(|it| Some(format!("{:<26} {}", it.get_name(), it.get_help()?)));
    format!(
        "Faults to inject. `all` selects every fault that this machine, or the --command list, supports.\nNaming kill-all beside a fault also selects that fault's -kill-all form.\n\n{}",
        lines.collect::<Vec<_>>().join("\n")
    )
}

/// Starts and catch-ups of all faults are given up after five minutes.
fn parse_heal_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text)?;
    (timeout.as_secs() <= 300).then_some(timeout).ok_or_else(|| format!("{text} is more than 5m"))
}

/// `None` is all.
fn parse_fault(text: &str) -> Result<Option<FaultKind>, String> {
    if text == "all" {
        return Ok(None);
    }
    FaultKind::from_str(text, false).map(Some).map_err(|_| {
        format!(
            "unknown fault {text:?}; expected `all` or one of {}",
            names_of(FaultKind::value_variants())
        )
    })
}

fn parse_protocol(text: &str) -> Result<Protocol, String> {
    match text {
        "native" => Ok(Protocol::Native),
        "kafka" => Ok(Protocol::Kafka),
        _ => Err(format!("unknown protocol {text:?}; expected native or kafka")),
    }
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    let length = crate::types::units::parse_duration(text).filter(|length| !length.is_zero());
    length.ok_or_else(|| {
        format!("invalid duration {text:?}; expected a value such as 90s, 30m or 2h")
    })
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn times_are_numbers_with_a_unit() {
        assert_eq!(parse_duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        for wrong in ["", "s", "10", "0m", "-1s", "1\u{e9}"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }

    fn args(flags: &[&str]) -> ChaosArgs {
        let command = ChaosArgs::augment_args(clap::Command::new("chaos"));
        let matches = command.try_get_matches_from([&["chaos"], flags].concat()).unwrap();
        ChaosArgs::from_arg_matches(&matches).unwrap()
    }

    #[tokio::test]
    async fn a_run_that_never_began_is_no_run() {
        let out = tempfile::tempdir().unwrap();
        let out = out.path().to_str().unwrap();
        let foreign = ["--out", out, "--bootstrap", "127.0.0.1:1", "--node", "1"];
        let commands = ["--command", "kill=true", "--command", "start=true"];
        // The history of one would keep the next from the directory.
        for (more, code) in [
            (&[][..], 3),
            (&["--faults", "pause"], 2),
            (&["--protocol", "kafka", "--workload", "admin"], 2),
            (&["--target", "leader", "--workload", "admin"], 2),
            (&["--workload", "mixed"], 2),
            (&["--link"], 2),
        ] {
            let failure = run(args(&[&foreign[..], &commands, more].concat())).await.unwrap_err();
            assert!(format!("{failure:?}").contains(&format!("code: {code},")), "{failure:?}");
        }
    }

    #[test]
    fn disks_have_room_for_all_turns() {
        let load = |flags: &[&str]| args(flags).load_mebibytes();
        assert!(load(&["--times", "30", "--faults", "kill,wipe"]) >= load(&["--duration", "10m"]));
        assert!(load(&["--times", "30"]) >= load(&["--duration", "1h"]));
    }

    #[test]
    fn only_what_can_be_done_is_drawn() {
        let foreign = |acts: &[Act]| {
            let commands = acts.iter().map(|act| (*act, String::new())).collect();
            Victim::new(vec![1], Ground::Foreign { commands }, Protocol::Native)
        };
        let kinds = possible(&[None], &foreign(&[Act::Kill, Act::Start])).unwrap();
        assert_eq!(kinds, [FaultKind::Kill, FaultKind::KillAll, FaultKind::KillMajority]);
        let twice = [Some(FaultKind::PowerLoss), Some(FaultKind::PowerLoss)];
        let powerless = foreign(&[Act::PowerOff, Act::PowerOn]);
        assert_eq!(possible(&twice, &powerless).unwrap(), [FaultKind::PowerLoss]);
        let refused = possible(&[Some(FaultKind::Pause)], &foreign(&[Act::Pause])).unwrap_err();
        assert!(format!("{refused:?}").contains("--command resume=... is missing"));
        assert!(possible(&[None], &foreign(&[])).is_err());
    }
}
