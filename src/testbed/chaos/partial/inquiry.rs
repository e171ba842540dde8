//! Injects one fault under which a node works only in part, and keeps it active until two checks pass or the time limit
//! expires: every partition takes writes (Progress), and the cluster status blames the right node (Truth).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join;
use tokio::time::{sleep, timeout};

use super::progress::{STEADY, Writers};
use super::truth::{Status, wrong_advice};
use super::{Partial, SYNC_DELAY_MS, Stalls};
use crate::chaos::ChaosArgs;
use crate::chaos::act::name_of;
use crate::chaos::barrier::Rule;
use crate::chaos::faults::Drawn;
use crate::chaos::load::Load;
use crate::chaos::probe;
use crate::chaos::victim::Own;
use crate::checker::{Event, Fault, FindingKind};
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::client::{Admin, Client, ClientConfig, NewTopic, Protocol};
use crate::controller::ControllerRequest;
use crate::protocol::ErrorCode;
use crate::types::{HostPort, NodeId, time};

const PAUSE: Duration = Duration::from_millis(500);
const CREATION_MAX: Duration = Duration::from_secs(3);
/// If writes are disturbed for longer than this, a condition in the cluster status must name the
/// faulty node.
const UNEXPLAINED_MAX: Duration = Duration::from_secs(3);
/// The minimum duration of the fault that repeatedly pauses a node's process; enough for four pauses.
const STALLS_MIN: Duration = Duration::from_secs(14);

#[derive(Debug)]
pub(in crate::chaos) struct Inquiry<'a> {
    args: &'a ChaosArgs,
    own: &'a Own,
    load: &'a Load,
    partial: Partial,
    faulty: i32,
    /// An admin client that uses the native protocol, whichever protocol the workload uses.
    admin: Admin,
    brokers: BTreeMap<i32, HostPort>,
    /// The fault's name and node, as used in the text of findings.
    title: String,
}

impl<'a> Inquiry<'a> {
    /// Injects the fault, checks the cluster, and waits until it has fully recovered. A failed check
    /// is recorded and does not end the run.
    pub(in crate::chaos) async fn run(
        args: &'a ChaosArgs,
        own: &'a Own,
        load: &'a Load,
        partial: Partial,
        drawn: &Drawn,
    ) -> Result<(), Failure> {
        let config = ClientConfig { protocol: Protocol::Native, ..load.plan.bootstrap.clone() };
        let admin = Client::connect_secured(config, &load.plan.security).await?.admin();
        let (faulty, name) = (drawn.targets[0], name_of(&drawn.kind));
        let (brokers, title) = (probe::brokers(&admin).await?, format!("{name} of node {faulty}"));
        Box::pin(Self { args, own, load, partial, faulty, admin, brokers, title }.inflict(name))
            .await
    }

    async fn inflict(&self, name: String) -> Result<(), Failure> {
        let (recorder, faulty) = (&self.load.recorder, self.faulty);
        let before = self.wait_until_whole("before").await?;
        let topics = ["old", "new"].map(|age| self.probe_topic(age));
        self.admin.create_topic(topics[0].clone()).await?;
        let writers = Writers::start(&topics[0], &self.brokers, &self.load.plan.security);
        let role = if self.prepare(&writers).await? { " (active controller)" } else { "" };

        let (begin_us, target) = (recorder.now_us(), format!("node {faulty}"));
        let at = Duration::from_micros(begin_us).as_secs_f64();
        say(format_args!("{at:>7.1} s  {name} {target}{role}"));
        let checking = Box::pin(self.check(&topics, writers, &before));
        let findings = self.during_fault(checking).await?;
        recorder.record(&Event::Fault(Fault { name, target, begin_us, end_us: recorder.now_us() }));
        for (kind, text) in findings {
            say(format_args!("           FAILED: {text}"));
            recorder.record_finding(kind, &format!("during {}{role}: {text}", self.title));
        }

        let repaired = time::now();
        self.wait_until_whole("after").await?;
        say(format_args!(
            "           whole {:.1} s after the repair",
            repaired.elapsed().as_secs_f64()
        ));
        for topic in topics {
            // The second may not exist, and `--set` may forbid deletion.
            let _ = self.admin.delete_topic(&topic.name).await;
        }
        Ok(())
    }

    /// Defines a topic for probe writes with one partition per broker, in which node N is the preferred leader of
    /// partition N - 1. `age` is the suffix of its name.
    fn probe_topic(&self, age: &str) -> NewTopic {
        let name = format!("probe-{}-{age}", self.load.recorder.now_us() / 1_000_000);
        let ring = self.brokers.keys().copied().map(NodeId).cycle();
        let replicas =
            (0..self.brokers.len()).map(|first| ring.clone().skip(first).take(3).collect());
        let topic = NewTopic::new(name).config("min.insync.replicas", "2");
        NewTopic { assignments: (0..).zip(replicas).collect(), ..topic }
    }

    async fn wait_until_whole(&self, when: &str) -> Result<Status, Failure> {
        let (began, within) = (time::now(), self.args.heal_timeout);
        loop {
            let why = match Status::read(self.admin.clone()).await {
                Ok(status) if status.is_whole() => return Ok(status),
                Ok(status) => status.summary(),
                Err(why) => why,
            };
            if began.elapsed() > within {
                let text = format!(
                    "{when} {}, the cluster was not whole within {within:?}: {why}",
                    self.title
                );
                self.load.recorder.record_finding(FindingKind::NoProgress, &text);
                return Err(Failure::refused(text));
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits for the first probe writes. Returns true if the node that will get the fault is the
    /// active controller.
    async fn prepare(&self, writers: &Writers) -> Result<bool, Failure> {
        let deadline = time::now() + self.args.heal_timeout;
        while time::now() < deadline {
            let is_controller =
                self.admin.quorum_status().await?.leader_id == Some(NodeId(self.faulty));
            if is_controller && self.partial == Partial::Network(Rule::Metadata) {
                // The active controller receives no metadata. The next round shows whether it has handed over.
                let node_id = NodeId(self.faulty % i32::from(self.args.nodes()) + 1);
                let _ = self
                    .admin
                    .change_quorum(ControllerRequest::TransferController { node_id })
                    .await;
            } else if writers.have_all_written() {
                return Ok(is_controller);
            }
            sleep(PAUSE).await;
        }
        Err(Failure::refused(format!(
            "{} did not happen: the cluster did not get ready for it",
            self.title
        )))
    }

    async fn during_fault<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let not_made =
            |why: String| Failure::refused(format!("{} did not happen: {why}", self.title));
        match self.partial {
            Partial::Network(rule) => {
                let network = self.own.network.as_ref().map_err(|why| not_made(why.clone()))?;
                network.bar(self.faulty, rule);
                let done = work.await;
                let has_matched = network.has_barred();
                network.heal();
                has_matched.then_some(done).ok_or_else(|| not_made("no traffic matched".to_owned()))
            }
            Partial::SlowSync => {
                self.own.delay_syncs(self.faulty, SYNC_DELAY_MS).await?;
                let done = work.await;
                self.own.delay_syncs(self.faulty, 0).await.map(|()| done)
            }
            Partial::Stalls => {
                let pid = self.own.pid(self.faulty).await?;
                let _stalls = Stalls::start(pid).map_err(|error| not_made(error.to_string()))?;
                Ok(work.await)
            }
        }
    }

    /// Runs the checks while it creates the topic `new`: only a topic created during the fault reveals
    /// a leader that receives no metadata.
    async fn check(
        &self,
        [old, new]: &[NewTopic; 2],
        writers: Writers,
        before: &Status,
    ) -> Vec<(FindingKind, String)> {
        let writers = [writers, Writers::start(new, &self.brokers, &self.load.plan.security)];
        let mut watching = Box::pin(self.watch(&old.name, &writers, before));
        tokio::select! {
            findings = &mut watching => findings,
            () = Box::pin(self.create(new)) => watching.await,
        }
    }

    /// Creates the topic, trying the healthy nodes in turn until it exists.
    async fn create(&self, topic: &NewTopic) {
        for (_, address) in self.brokers.iter().filter(|(id, _)| **id != self.faulty).cycle() {
            let bootstrap = vec![address.clone()];
            let config =
                ClientConfig { bootstrap, deadline: CREATION_MAX, protocol: Protocol::Native };
            let creating = async {
                let client = Client::connect_secured(config, &self.load.plan.security).await?;
                client.admin().create_topic(topic.clone()).await
            };
            match timeout(CREATION_MAX, creating).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return,
                _ => sleep(PAUSE).await,
            }
        }
    }

    async fn watch(
        &self,
        topic: &str,
        writers: &[Writers; 2],
        before: &Status,
    ) -> Vec<(FindingKind, String)> {
        let (began, within, faulty) = (time::now(), self.args.progress_timeout, self.faulty);
        let (slow, lasts_min) = match self.partial {
            Partial::Network(_) => (Duration::MAX, STEADY),
            Partial::SlowSync => (Duration::from_millis(SYNC_DELAY_MS), STEADY),
            Partial::Stalls => (Duration::MAX, STALLS_MIN),
        };
        let (mut named_after, mut wrong_since, mut lasting_wrong) = (None, None::<Instant>, None);
        loop {
            sleep(PAUSE).await;
            let advice = wrong_advice(self.admin.clone(), topic, faulty - 1, faulty);
            let (status, advice) = join(Status::read(self.admin.clone()), advice).await;
            let status = status.map(|it| it.since(before));
            let codes = status.as_ref().map(|it| it.codes_of(faulty)).unwrap_or_default();
            named_after = named_after.or((!codes.is_empty()).then(|| began.elapsed()));
            // The cluster needs time to find the cause, so brief wrong answers are tolerated.
            let wrong = status.as_ref().ok().and_then(|it| it.wrong_blame(faulty)).or(advice);
            wrong_since = wrong.as_ref().map(|_| wrong_since.unwrap_or_else(time::now));
            if wrong_since.is_some_and(|it| it.elapsed() > within / 2) {
                lasting_wrong.clone_from(&wrong);
            }

            let problems: Vec<String> = writers.iter().flat_map(|it| it.problems(slow)).collect();
            let disturbed = writers[0].disturbed_for(began, slow);
            let needs_name = matches!(self.partial, Partial::Network(_))
                || !problems.is_empty()
                || disturbed > UNEXPLAINED_MAX;
            let unnamed = (needs_name && codes.is_empty()).then(|| {
                let status = status.map_or_else(|why| why, |it| it.summary());
                format!("no condition names the node: {status}")
            });
            let has_passed = problems.is_empty() && wrong.is_none() && unnamed.is_none();
            if began.elapsed() < lasts_min || (!has_passed && began.elapsed() < within + STEADY) {
                continue;
            }
            if has_passed {
                let named = named_after.map_or_else(String::new, |after| {
                    format!("; named after {:.1} s: {}", after.as_secs_f64(), codes.join(", "))
                });
                say(format_args!(
                    "           writes disturbed for {:.1} s{named}",
                    disturbed.as_secs_f64()
                ));
            }
            let stuck = problems.into_iter().map(|it| (FindingKind::NoProgress, it));
            let untrue = unnamed.into_iter().chain(wrong.or(lasting_wrong));
            return stuck.chain(untrue.map(|it| (FindingKind::WrongStatus, it))).collect();
        }
    }
}
