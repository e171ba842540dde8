//! `kontiki chaos --workload mixed`: runs random operations and faults (*steps*) against real processes. The module
//! `model` generates the steps, and has the reference model of what the cluster must then contain.
//!
//! A run is a series of seeds. Each seed gets a new cluster with a random number of nodes, and a few *rounds*. A round
//! runs a series of steps, ends the faults, and then makes every replica the leader in turn and compares it with the
//! model. With `--link`, it does the same in a second cluster that mirrors the first. A failed check is a *finding*.

mod admin;
mod apply;
mod backup;
mod contents;
mod cut_over;
mod deleted;
mod faults;
mod groups;
mod internal;
mod limits;
mod link;
mod member;
mod mirrors;
mod operations;
mod pages;
mod producers;
mod read;
mod schemas;
mod search;
mod site;
mod tier;
mod trial;
mod verify;
mod views;
mod way_back;
mod wire;

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::link::Link;
use self::tier::Tiering;
use self::trial::{Options, Trial};
use super::ChaosArgs;
use super::act::name_of;
use super::faults::FaultKind as Named;
use super::replicas::Target;
use super::volume::Volume;
use crate::cli::error::Failure;
use crate::cli::output::{count, say};
use crate::model::{Capabilities, Coverage, FaultKind, OpKind, Registrar, Setup, Shape};
use crate::types::time;

/// The cluster shapes to draw from, as numbers of brokers and of dedicated controllers. The usual shape is listed twice.
const SHAPES: [(usize, usize); 5] = [(3, 0), (3, 0), (5, 0), (3, 1), (4, 1)];
/// The pause between the test clusters of two consecutive random seeds, because a cluster's proxies release their ports
/// shortly after it has stopped.
const BETWEEN_SEEDS: Duration = Duration::from_millis(50);

pub(super) async fn run(args: &ChaosArgs, first_seed: u64, out: &Path) -> Result<(), Failure> {
    let capabilities = capabilities(args)?;
    let cannot = |error| Failure::refused(format!("cannot write to {}: {error}", out.display()));
    fs::create_dir_all(out).map_err(cannot)?;
    let mut interrupts = signal(SignalKind::interrupt())
        .map_err(|error| Failure::refused(format!("cannot install the Ctrl-C handler: {error}")))?;
    let end = time::now() + args.duration;
    let (mut coverage, mut seeds, mut explanations) = (Coverage::default(), Vec::new(), Vec::new());
    let (abandon, mut abandoned) = tokio::sync::mpsc::channel(1);
    // Why the run ended early.
    let mut cause: Option<String> = None;
    for seed in (0..).map(|turn| first_seed.wrapping_add(turn)) {
        let directory = out.join(format!("seed-{seed}"));
        if directory.exists() {
            let directory = directory.display();
            return Err(Failure::refused(format!(
                "{directory} already exists; choose another directory with --out"
            )));
        }
        let (setup, began) = (Setup::draw(seed, &capabilities), time::now());
        let tiering = args.tiered.then(|| Tiering::create(seed, &directory)).transpose();
        let (tiering, set) = tiering.map_err(cannot)?.unzip();
        let options = Options {
            base_port: args.base_port,
            set: [set.unwrap_or_default(), args.set.clone()].concat(),
            heal_timeout: args.heal_timeout,
            has_registry: Registrar::suits(&setup),
            abandon: abandon.clone(),
        };
        let mut trial = Box::pin(Trial::start(&setup, &directory, options)).await?;
        trial.tiering = tiering;
        let mut link = match args.link {
            true => Some(Box::pin(Link::start(&mut trial)).await?),
            false => None,
        };
        tokio::select! {
            () = Box::pin(trial.run(link.as_mut())) => {}
            _ = interrupts.recv() => cause = Some("interrupted".to_owned()),
            why = abandoned.recv() => cause = why,
        }
        let Trial { model, findings, steps, reads, site, .. } = trial;
        drop((link, site));
        fs::write(directory.join("history.txt"), model.full_history()).map_err(cannot)?;
        coverage.merge(model.coverage());
        let verdict = match findings.first() {
            Some(finding) => finding.to_string(),
            None => cause.clone().unwrap_or_else(|| "clean".to_owned()),
        };
        let (subject, seconds) = (setup.subject, began.elapsed().as_secs());
        say(format_args!(
            "seed {seed} ({subject}): {steps} steps, {reads} replicas read, {seconds} s: {verdict}"
        ));
        if findings.is_empty() {
            remove_data(&directory).map_err(cannot)?;
        } else {
            let explanation = model.explain(&findings);
            fs::write(directory.join("failure.txt"), format!("{explanation}\n")).map_err(cannot)?;
            explanations.push(format!("{explanation}\ndata and logs: {}\n", directory.display()));
        }
        let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();
        seeds.push(json!({ "seed": seed, "subject": subject, "steps": steps, "replicas_read": reads, "findings": findings }));
        if cause.is_some() || time::now() >= end {
            break;
        }
        tokio::time::sleep(BETWEEN_SEEDS).await;
    }
    let (report, report_file) = (coverage.report(&capabilities), out.join("coverage.txt"));
    fs::write(&report_file, format!("{report}\n")).map_err(cannot)?;
    let verdict = match (explanations.is_empty(), cause.is_some()) {
        (false, _) => "violated",
        (true, true) => "unknown",
        (true, false) => "clean",
    };
    let never_met: Vec<[String; 2]> = coverage
        .never_met(&capabilities)
        .iter()
        .map(|(op, fault)| [format!("{op:?}"), format!("{fault:?}")])
        .collect();
    args.output.print(
        &json!({ "verdict": verdict, "inconclusive": cause, "seeds": seeds, "never_met": never_met }),
        || {
            let totals = report.lines().next().unwrap_or_default();
            let (failed, all) = (explanations.len(), count(seeds.len(), "seed"));
            let cause = cause.as_ref().map(|it| format!("; the last is inconclusive: {it}"));
            let cause = cause.unwrap_or_default();
            format!(
                "{}\n{totals}: {}\n{verdict}: {failed} of {all} failed{cause}",
                explanations.join("\n"),
                report_file.display()
            )
        },
    )?;
    if verdict == "clean" { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// Removes the node data of one seed's test run in which no check failed, keeping only the history and the log files.
fn remove_data(directory: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_type()?.is_file() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Returns the operations, faults and cluster shapes that the options and this machine allow.
fn capabilities(args: &ChaosArgs) -> Result<Capabilities, Failure> {
    let unused = [
        (args.workload.len() > 1, "another workload"),
        (args.times.is_some(), "--times"),
        (args.target != Target::Any, "--target"),
        (
            super::parse_duration(super::PROGRESS_TIMEOUT) != Ok(args.progress_timeout),
            "--progress-timeout",
        ),
        (args.secure, "--secure"),
        (args.bootstrap.is_some(), "--bootstrap"),
        (args.has_load_options(), "--partitions, --producers, --consumers, --rate or --size"),
    ];
    if let Some((_, option)) = unused.iter().find(|(is_given, _)| *is_given) {
        return Err(Failure::usage(format!(
            "--workload mixed draws its own clusters and load, and cannot be combined with {option}"
        )));
    }
    let shape = |(brokers, dedicated_controllers)| Shape { brokers, dedicated_controllers };
    let mut shapes = SHAPES.map(shape).to_vec();
    shapes.retain(|it| {
        args.nodes.is_none_or(|nodes| it.brokers + it.dedicated_controllers == usize::from(nodes))
    });
    if shapes.is_empty() {
        return Err(Failure::usage("--workload mixed needs 3, 4 or 5 nodes"));
    }
    let is_all = args.faults.contains(&None);
    let mut faults = if is_all { FaultKind::ALL.to_vec() } else { Vec::new() };
    for named in args.faults.iter().flatten() {
        faults.push(counterpart(*named).ok_or_else(|| {
            Failure::usage(format!(
                "--workload mixed has no fault {}; docs/chaos.md lists its faults",
                name_of(named)
            ))
        })?);
    }
    // After older metadata the model no longer says what the source has, so it could not judge a mirror. Tiering
    // waits for `kontiki tier repair` then.
    faults.retain(|it| !(args.link || args.tiered) || *it != FaultKind::OldMetadata);
    faults.sort();
    faults.dedup();
    if faults.iter().any(|it| faults::needs_volume(*it))
        && let Err(why) = Volume::new(16, "defaults", None)
    {
        if !is_all {
            return Err(Failure::usage(format!("cannot inject faults of disks: {why}")));
        }
        say(format_args!("skipping faults of disks: {why}"));
        faults.retain(|it| !faults::needs_volume(*it));
    }
    Ok(Capabilities { ops: OpKind::ALL.to_vec(), faults, shapes })
}

/// Maps a fault named in `--faults` to the step generator's fault; `None` if the mixed workload does not have it.
fn counterpart(named: Named) -> Option<FaultKind> {
    Some(match named {
        Named::Kill => FaultKind::Kill,
        Named::Pause => FaultKind::Pause,
        Named::Restart => FaultKind::Stop,
        Named::KillAll => FaultKind::KillAll,
        Named::Wipe => FaultKind::Wipe,
        Named::PowerLoss => FaultKind::PowerLoss,
        Named::PowerLossAll => FaultKind::PowerLossAll,
        Named::FreezeDisk => FaultKind::FreezeDisk,
        Named::FullDisk => FaultKind::FullDisk,
        Named::FailSync => FaultKind::FailSync,
        Named::ClockAhead => FaultKind::ClockAhead,
        Named::ClockBehind => FaultKind::ClockBehind,
        Named::Cut => FaultKind::Isolate,
        Named::CutPair => FaultKind::CutPair,
        Named::Mute => FaultKind::Mute,
        Named::Deaf => FaultKind::Deaf,
        Named::SlowLink => FaultKind::SlowLink,
        Named::ClosePort => FaultKind::ClosePort,
        Named::NoDialling => FaultKind::NoDialling,
        Named::CutReplication => FaultKind::CutReplication,
        Named::DropLarge => FaultKind::DropLarge,
        Named::NoMetadata => FaultKind::NoMetadata,
        Named::SlowSync => FaultKind::SlowSyncs,
        Named::Stalls => FaultKind::Stalls,
        _ => return None,
    })
}
