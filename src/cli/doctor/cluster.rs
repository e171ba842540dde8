//! The cluster checks of `kontiki doctor`: health, and replica layouts that work only until the first failure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{Finding, Status};
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::{count, nodes};
use crate::cli::session::Session;
use crate::client::{self, Admin, Client, ClusterView};
use crate::cluster::conditions::Severity;
use crate::cluster::health::Health;
use crate::cluster::tiers::TieredStorage;
use crate::config::Topology;
use crate::metadata::config::{MIN_ISR, MinIsr};
use crate::net::http::connect_to_host;
use crate::protocol::native::{BrokerView, PartitionView, TopicView};
use crate::service::conditions::kinds;
use crate::types::{ConfigResource, NodeId};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const NAMES_MAX: usize = 5;
/// The maximum number of concurrent requests for topic configs.
const REQUESTS_MAX: usize = 32;

/// Runs the cluster checks. Connects to the local `node` unless the options name a broker.
pub(super) async fn check(
    connect: &Connect,
    node: Option<&Topology>,
) -> Result<Vec<Finding>, Failure> {
    let (config, security) =
        connect.settings_or(&|protocol| Some(node?.client_address(protocol)?.to_string()))?;
    let mut findings = Vec::new();
    let examined = match connect.reach(config, &security).await {
        Ok(client) => examine(&client, connect, &mut findings).await,
        Err(error) => Err(error),
    };
    if let Err(error) = examined {
        let advice = match error.is_unreachable() {
            true => "start the cluster, name a broker with --bootstrap, or use --only host",
            false => {
                "check --command-config; the user needs Describe and DescribeConfigs on the cluster"
            }
        };
        findings
            .push(Finding::ok("connection", error.to_string()).advising(Status::Problem, advice));
    }
    Ok(findings)
}

async fn examine(
    client: &Client,
    connect: &Connect,
    findings: &mut Vec<Finding>,
) -> Result<(), client::Error> {
    let (admin, Session { service, context, .. }) =
        (client.admin(), Session::over(client, connect.output));
    let view = admin.describe_cluster().await?;
    let Probed { unreachable, failing } = probe(&admin, &view).await;
    let all_answer = failing.is_empty();
    findings.extend(failing);
    let found = service.health(&context).await?;
    findings.extend(health(&found).into_iter().filter(|it| all_answer || it.status != Status::Ok));
    if found.conditions.iter().any(|it| it.is(&kinds::NO_CONTROLLER)) {
        findings.push(Finding::new("quorum", Status::Problem, "no active controller answers"));
        let checks = ["addresses", "replication", "racks", "balance"];
        findings.extend(checks.map(|check| unknown(check, "the metadata may be old")));
        return Ok(());
    }
    findings.push(addresses(&view, &unreachable));
    findings.push(quorum(&found, &admin.quorum_status().await?.voter_ids()));
    let defaults = admin.describe_configs(ConfigResource::Cluster).await?;
    let default = defaults.iter().find(|it| it.name == MIN_ISR && it.source != "default");
    let default_min_isr: Option<u32> = default.and_then(|it| it.value.as_ref()?.parse().ok());
    let unreadable = unreadable_topics(&admin, &view).await?;
    let omitted = Box::pin(service.omitted_topics(&context)).await?;
    findings.extend(layout(&view, default_min_isr, &unreadable, omitted.as_deref()));
    findings.extend(tiered_storage(&Box::pin(service.describe_tiers(&context, None)).await?));
    if found.healthy && all_answer {
        let upgrade = service.upgrade_status(&context).await?;
        let (level, newest) = (upgrade.level, upgrade.newest_level);
        findings.push(Finding::ok("upgrade", format!("format level {level} of {newest}")).warn_if(
            level < newest,
            "finish the upgrade; `kontiki cluster upgrade status` shows what is left",
        ));
    }
    Ok(())
}

fn unknown(check: &'static str, why: &str) -> Finding {
    Finding::new(check, Status::Skipped, format!("unknown: {why}"))
}

/// Checks tiered storage; `None` if the cluster does not use it.
fn tiered_storage(found: &TieredStorage) -> Option<Finding> {
    if found.partitions.is_empty() && found.brokers.iter().all(|it| it.url.is_none()) {
        return None;
    }
    let problems = Vec::from_iter(found.problems());
    Some(match problems.is_empty() {
        true => Finding::ok("tiering", count(found.partitions.len(), "tiered partition")),
        false => Finding::ok("tiering", listed(&problems))
            .advising(Status::Problem, "`kontiki tier describe` shows every broker and partition"),
    })
}

fn quorum(health: &Health, voters: &[NodeId]) -> Finding {
    let brokers = health.brokers.iter().filter(|it| it.state == "fenced").map(|it| it.id);
    let controllers = health.dedicated_controllers.iter().filter(|it| it.state == "unresponsive");
    let down: Vec<NodeId> =
        brokers.chain(controllers.map(|it| it.id)).filter(|id| voters.contains(id)).collect();
    let size = count(voters.len(), "voter");
    if !down.is_empty() {
        return Finding::ok("quorum", format!("{size}; fenced or unresponsive: {}", nodes(&down)))
            .advising(Status::Warning, "start them before another voter stops");
    }
    match &health.remark {
        Some(remark) => Finding::new("quorum", Status::Warning, remark),
        None => Finding::ok("quorum", size)
            .warn_if(voters.len() == 1, "run three voters, so that one can fail"),
    }
}

/// The replicated topics whose configs this user may not describe. In the metadata they look like topics without configs.
async fn unreadable_topics(
    admin: &Admin,
    view: &ClusterView,
) -> Result<Vec<String>, client::Error> {
    let doubtful = topics(view, |topic, it| topic.configs.is_empty() && target(it).count() > 1);
    let mut unreadable = Vec::new();
    for names in doubtful.chunks(REQUESTS_MAX) {
        let asked = names
            .iter()
            .map(|it| admin.describe_configs(ConfigResource::Topic(it.as_str().into())));
        for (name, answer) in names.iter().zip(join_all(asked).await) {
            match answer {
                Err(error) if error.is_access_denied() => unreadable.push(name.clone()),
                Err(error) if error.is_unreachable() => return Err(error),
                // The topic may have been deleted since.
                _ => {}
            }
        }
    }
    Ok(unreadable)
}

/// Checks replication, racks and balance as far as this user's permissions allow. `omitted` is a note on the topics
/// that are missing from `view`.
fn layout(
    view: &ClusterView,
    default_min_isr: Option<u32>,
    unreadable: &[String],
    omitted: Option<&str>,
) -> Vec<Finding> {
    let mut readable = view.clone();
    for name in unreadable {
        readable.topics.remove(name);
    }
    let mut findings = replication(&readable, default_min_isr);
    findings.extend([racks(view), balance(view)]);
    let has_racks = view.brokers.values().any(|it| it.rack.is_some());
    for finding in &mut findings {
        let is_unknown = match (finding.check, finding.status) {
            ("replication", Status::Ok) => omitted.is_some() || !unreadable.is_empty(),
            ("racks", Status::Ok) => omitted.is_some() && has_racks,
            ("balance", _) => omitted.is_some(),
            _ => false,
        };
        if is_unknown {
            *finding = unknown(finding.check, "this user lacks permissions on topics");
        }
    }
    let of_topics = omitted.map(|it| format!("replication, racks and balance: {it}"));
    let of_configs = (!unreadable.is_empty()).then(|| {
        format!("replication: this user may not describe the configs of {}", listed(unreadable))
    });
    findings.extend(of_topics.into_iter().chain(of_configs).map(|found| {
        let advice = "grant it Describe and DescribeConfigs on all topics";
        Finding::ok("permissions", found).advising(Status::Warning, advice)
    }));
    findings
}

fn health(health: &Health) -> Vec<Finding> {
    let conditions = health.conditions.iter().map(|it| {
        let status = if it.severity == Severity::Error { Status::Problem } else { Status::Warning };
        Finding { code: Some(it.code.clone()), ..Finding::ok("health", &it.message) }
            .advising(status, &it.remedy)
    });
    let sizes = [count(health.brokers.len(), "broker"), count(health.partitions, "partition")];
    let healthy = health.healthy.then(|| Finding::ok("health", sizes.join(", ")));
    healthy.into_iter().chain(conditions).collect()
}

fn live(view: &ClusterView) -> impl Iterator<Item = &BrokerView> {
    view.brokers.values().filter(|broker| !broker.fenced)
}

/// The brokers that are live according to the metadata, but do not answer requests from this host.
#[derive(Default)]
struct Probed {
    /// The brokers whose advertised address accepts no connection.
    unreachable: Vec<String>,
    /// Findings for the brokers that accept a connection but fail a request, as a frozen process does.
    failing: Vec<Finding>,
}

async fn probe(admin: &Admin, view: &ClusterView) -> Probed {
    let probes = live(view).map(|broker| async move {
        let address = &broker.endpoints.client;
        let connecting = connect_to_host(address);
        let is_open = matches!(timeout(CONNECT_TIMEOUT, connecting).await, Ok(Ok(_)));
        let answer = match is_open {
            true => Some(timeout(ANSWER_TIMEOUT, admin.ping(address)).await),
            false => None,
        };
        (format!("broker {} at {address}", broker.node_id), answer)
    });
    let mut probed = Probed::default();
    for (broker, answer) in join_all(probes).await {
        match answer {
            None => probed.unreachable.push(broker),
            Some(Ok(Ok(()))) => {}
            Some(Ok(Err(error))) => probed.failing.push(failed_request(&broker, Some(error))),
            Some(Err(_)) => probed.failing.push(failed_request(&broker, None)),
        }
    }
    probed
}

/// Builds the finding for a broker that failed a request. An `error` of `None` means that the request timed out.
fn failed_request(broker: &str, error: Option<client::Error>) -> Finding {
    const SILENT: &str = "accepts connections but does not answer";
    const MISMATCH: &str = "check its log, and compare its listener with --command-config";
    let (found, advice) = match error {
        None => (
            format!("{SILENT}: timed out after {} s", ANSWER_TIMEOUT.as_secs()),
            "check that its process runs and is not overloaded; restart it if it hangs",
        ),
        Some(error) if error.is_access_denied() => (
            format!("refuses this user: {error}"),
            "give all brokers the same users, passwords and SASL mechanisms",
        ),
        Some(client::Error::Unreachable { cause, .. }) => (format!("{SILENT}: {cause}"), MISMATCH),
        Some(error) => (format!("{SILENT}: {error}"), MISMATCH),
    };
    Finding::ok("health", format!("{broker} {found}")).advising(Status::Problem, advice)
}

fn addresses(view: &ClusterView, unreachable: &[String]) -> Finding {
    const ADVICE: &str = "set advertised.listeners to addresses that clients can reach";
    if !unreachable.is_empty() {
        let found = format!("cannot connect to {}", listed(unreachable));
        let advice = format!("start the broker if it is down; otherwise {ADVICE}");
        return Finding::ok("addresses", found).advising(Status::Problem, advice);
    }
    let is_loopback = |broker: &&BrokerView| {
        let host = &broker.endpoints.client.host;
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let local: Vec<NodeId> = live(view).filter(is_loopback).map(|it| it.node_id).collect();
    if local.is_empty() || local.len() == live(view).count() {
        return Finding::ok("addresses", "every live broker accepts connections from this host");
    }
    let found = format!("only some brokers advertise a loopback address: {}", nodes(&local));
    Finding::ok("addresses", found).advising(Status::Warning, ADVICE)
}

/// The replicas that stay once a reassignment is done.
fn target(partition: &PartitionView) -> impl Iterator<Item = &NodeId> {
    partition.replicas.iter().filter(|id| !partition.removing.contains(id))
}

/// Returns the names of the topics that have a partition for which `is_bad` is true.
fn topics(view: &ClusterView, is_bad: impl Fn(&TopicView, &PartitionView) -> bool) -> Vec<String> {
    let bad =
        view.topics.values().filter(|topic| topic.partitions.iter().any(|it| is_bad(topic, it)));
    bad.map(|topic| topic.name.clone()).collect()
}

fn listed(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn replication(view: &ClusterView, default_min_isr: Option<u32>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut check = |is_bad: fn(usize, usize) -> bool, what: &str, advice: &str| {
        let bad = topics(view, |topic, partition| {
            let own = topic.configs.get(MIN_ISR).and_then(|it| it.parse().ok());
            let replicas = target(partition).count();
            is_bad(replicas, MinIsr(own.or(default_min_isr)).of(replicas))
        });
        if !bad.is_empty() {
            let found = format!("{what}: {}", listed(&bad));
            findings.push(Finding::ok("replication", found).advising(Status::Warning, advice));
        }
    };
    check(
        |replicas, _| replicas == 1,
        "one replica, lost with its disk",
        "run three brokers, and add replicas with `kontiki topic alter TOPIC --replication-factor 3`",
    );
    check(
        |replicas, min_isr| replicas > 1 && min_isr == replicas,
        "any broker restart stops acks=all writes",
        "keep min.insync.replicas below the replication factor",
    );
    check(
        |replicas, min_isr| replicas > 1 && min_isr == 1,
        "a single replica can acknowledge acks=all writes",
        "use three replicas and min.insync.replicas=2",
    );
    if findings.is_empty() {
        findings.push(Finding::ok("replication", "every topic tolerates the loss of a broker"));
    }
    findings
}

fn racks(view: &ClusterView) -> Finding {
    let racks: BTreeSet<_> = view.brokers.values().filter_map(|it| it.rack.as_ref()).collect();
    let without = view.brokers.values().filter(|it| it.rack.is_none());
    let without: Vec<NodeId> = without.map(|it| it.node_id).collect();
    if racks.is_empty() {
        return Finding::ok("racks", "not used");
    }
    if !without.is_empty() {
        return Finding::ok("racks", format!("brokers without a rack: {}", nodes(&without)))
            .advising(Status::Warning, "set broker.rack on all brokers");
    }
    let confined = topics(view, |_, partition| {
        let used = target(partition).filter_map(|id| view.brokers.get(id)?.rack.as_ref());
        racks.len() > 1 && target(partition).count() > 1 && BTreeSet::from_iter(used).len() == 1
    });
    if confined.is_empty() {
        return Finding::ok("racks", count(racks.len(), "rack"));
    }
    Finding::ok("racks", format!("partitions with all replicas in one rack: {}", listed(&confined)))
        .advising(Status::Warning, "spread them with `kontiki cluster balance`")
}

fn balance(view: &ClusterView) -> Finding {
    let active = live(view).filter(|it| !it.in_controlled_shutdown);
    let mut replicas: BTreeMap<NodeId, usize> = active.map(|it| (it.node_id, 0)).collect();
    for id in view.topics.values().flat_map(|topic| &topic.partitions).flat_map(target) {
        replicas.entry(*id).and_modify(|count| *count += 1);
    }
    let by_count = || replicas.iter().map(|(id, count)| (*count, *id));
    let (Some((least, emptiest)), Some((most, fullest))) = (by_count().min(), by_count().max())
    else {
        return Finding::new("balance", Status::Skipped, "no broker is active");
    };
    Finding::ok("balance", format!("{least} to {most} replicas per broker")).warn_if(
        // Placement of a few topics differs by a few replicas.
        most - least > (most / 3).max(5),
        format!(
            "move partitions from broker {fullest} to broker {emptiest}: `kontiki cluster balance`"
        ),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::controller::Refusal;
    use crate::protocol::ErrorCode;
    use crate::types::{Endpoints, HostPort, LeaderEpoch, PartitionEpoch, Uuid};

    /// Builds a cluster view with one broker per pair of host and rack, numbered from 1.
    fn cluster(brokers: &[(&str, Option<&str>)]) -> ClusterView {
        let brokers = (1..).map(NodeId).zip(brokers).map(|(node_id, (host, rack))| {
            let address = || HostPort { host: (*host).to_owned(), port: 1 };
            let broker = BrokerView {
                node_id,
                endpoints: Endpoints { client: address(), peer: address(), admin: address() },
                rack: rack.map(str::to_owned),
                broker_epoch: 1,
                fenced: false,
                in_controlled_shutdown: false,
                offline_directories: BTreeMap::new(),
                offline_replicas: 0,
            };
            (node_id, broker)
        });
        ClusterView { brokers: brokers.collect(), ..ClusterView::default() }
    }

    fn add_topic(view: &mut ClusterView, name: &str, partitions: usize, replicas: &[i32]) {
        let partition = PartitionView {
            partition: 0,
            leader: NodeId(replicas[0]),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: replicas.iter().copied().map(NodeId).collect(),
            isr: Vec::new(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let topic = TopicView {
            topic_id: Uuid([1; 16]),
            name: name.to_owned(),
            partitions: vec![partition; partitions],
            configs: BTreeMap::new(),
        };
        view.topics.insert(name.to_owned(), Arc::new(topic));
    }

    #[test]
    fn replication_is_judged_with_the_default_minimum() {
        let mut view = cluster(&[("a", None); 3]);
        add_topic(&mut view, "three", 1, &[1, 2, 3]);
        let found = |default| replication(&view, default).remove(0).found;
        assert!(found(None).contains("tolerates"));
        assert!(found(Some(3)).ends_with("stops acks=all writes: three"));
        assert!(found(Some(1)).starts_with("a single replica"));
    }

    #[test]
    fn advice_names_the_commands_that_plan_the_moves() {
        let mut view = cluster(&[("a", Some("r")), ("b", Some("r")), ("c", Some("s"))]);
        add_topic(&mut view, "single", 1, &[1]);
        add_topic(&mut view, "confined", 20, &[1, 2]);
        let advice = replication(&view, None).remove(0).advice.unwrap();
        assert!(advice.ends_with("`kontiki topic alter TOPIC --replication-factor 3`"));
        for finding in [racks(&view), balance(&view)] {
            assert!(finding.advice.unwrap().ends_with("`kontiki cluster balance`"));
        }
    }

    #[test]
    fn a_refused_login_is_not_taken_for_a_hang() {
        let refusal = Refusal::new(ErrorCode::SaslAuthenticationFailed, "wrong password");
        let finding = failed_request("broker 1", Some(refusal.into()));
        assert!(finding.found.starts_with("broker 1 refuses this user: wrong password"));
        assert!(finding.advice.unwrap().contains("passwords"));
    }

    #[test]
    fn racks_must_be_complete_and_used() {
        assert!(racks(&cluster(&[("a", Some("r")), ("b", None)])).found.ends_with("rack: 2"));
        let mut view = cluster(&[("a", Some("r")), ("b", Some("r")), ("c", Some("s"))]);
        add_topic(&mut view, "spread", 1, &[1, 3]);
        assert_eq!(racks(&view).status, Status::Ok);
        add_topic(&mut view, "confined", 1, &[1, 2]);
        assert!(racks(&view).found.ends_with("one rack: confined"));
    }

    #[test]
    fn an_empty_broker_and_a_stray_loopback_address_are_found() {
        let mut view = cluster(&[("a", None), ("b", None), ("127.0.0.1", None)]);
        add_topic(&mut view, "small", 2, &[1, 2]);
        assert_eq!(balance(&view).status, Status::Ok);
        add_topic(&mut view, "large", 20, &[1, 2]);
        assert!(balance(&view).advice.unwrap().contains("to broker 3"));
        assert!(addresses(&view, &[]).found.ends_with("loopback address: 3"));
        assert_eq!(addresses(&view, &["broker 1".to_owned()]).status, Status::Problem);
    }
}
