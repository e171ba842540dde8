//! `kontiki bench`: measures the throughput and latency of any cluster over the Kafka protocol.
//!
//! ```text
//! args -> Plan -> run: producers (schedule, payload) -> cluster -> consumers (ledger)
//!                           \-> tally (meter) <-/  -> report
//! ```
//! Invariant: the only topic that is ever deleted is the temporary one that this run created.

mod args;
mod consumers;
mod ledger;
mod meter;
mod payload;
mod plan;
mod producers;
mod report;
pub mod run;
mod schedule;
mod tally;
mod transactions;
pub mod units;

pub use self::args::BenchArgs;
use self::plan::{Plan, Topic};
use self::run::Target;
use super::error::Failure;
use super::output::{Output, say, warn};
use crate::client::{Client, Error, NewTopic, Protocol};
use crate::cluster::ClusterService;
use crate::node::StopSignals;
use crate::types::tasks::boxed_local;

pub fn run(args: &BenchArgs) -> Result<(), Failure> {
    let plan = Plan::new(args).map_err(Failure::usage)?;
    // One worker per core: encoding, compression and TLS run on the workers.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("cannot start threads: {error}")))?;
    let done = runtime.block_on(boxed_local(bench(args, &plan)));
    runtime.shutdown_background();
    done
}

async fn bench(args: &BenchArgs, plan: &Plan) -> Result<(), Failure> {
    let (mut config, security) = args.connect.settings()?;
    config.protocol = Protocol::Kafka;
    let client = args.connect.reach(config.clone(), &security).await?;
    let target = Target { client, config, security };
    let mut signals = StopSignals::new()
        .map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))?;
    let output = args.connect.output;
    let Topic::Temporary(topic) = &plan.topic else {
        return measure(&target, plan, output, &mut signals).await;
    };
    create(&target.client, topic).await?;
    let measured = measure(&target, plan, output, &mut signals).await;
    let deleted = tokio::select! {
        deleted = remove(&target, &topic.name) => deleted.map_err(Failure::from),
        _ = signals.recv() => Err(Failure::refused("interrupted")),
    };
    match &deleted {
        Ok(()) => say(format_args!("deleted topic {}", topic.name)),
        Err(cause) => warn([format!("temporary topic {} may still exist: {cause}", topic.name)]),
    }
    measured.and(deleted)
}

/// Deletes the temporary topic, and purges it where the cluster would keep its records.
async fn remove(target: &Target, name: &str) -> Result<(), Error> {
    let admin = target.client.admin();
    let id = admin.describe_topic(name).await?.topic_id;
    admin.delete_topic(name).await?;
    if admin.format_levels().await?.is_supported() {
        let mut config = target.config.clone();
        config.protocol = Protocol::Native;
        let native = Client::connect_secured(config, &target.security).await?;
        let (service, context) = ClusterService::remote(native.admin());
        service.purge_if_kept(&context, name, id).await?;
    }
    Ok(())
}

/// Creates the temporary topic. A signal does not cancel the request, because the topic might then be created
/// and never deleted. The signal stays pending, and ends the run during its set-up.
async fn create(client: &Client, topic: &NewTopic) -> Result<(), Failure> {
    let created = client.admin().create_topic(topic.clone()).await;
    match &created {
        Ok(_) => say(format_args!("created topic {}", topic.name)),
        Err(error) if error.is_unreachable() => {
            warn([format!("temporary topic {} may have been created", topic.name)]);
        }
        Err(_) => {}
    }
    Ok(created.map(drop)?)
}

async fn measure(
    target: &Target,
    plan: &Plan,
    output: Output,
    signals: &mut StopSignals,
) -> Result<(), Failure> {
    let report = run::run(target, plan, signals).await?;
    let printed = output.print(&report, || report.text());
    warn(report.warnings());
    report.verdict().and(printed)
}
