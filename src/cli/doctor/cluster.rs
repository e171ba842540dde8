//! Checks of a cluster: health, and the layouts that work until the first failure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Finding, Status};
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::{count, nodes};
use crate::cli::session::Session;
use crate::client::{self, Admin, Client, ClusterView};
use crate::metadata::config::{MIN_ISR, MinIsr};
use crate::protocol::native::{BrokerView, PartitionView, TopicView};
use crate::service::cluster::health::Health;
use crate::types::{ConfigResource, NodeId};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const NAMES_MAX: usize = 5;

pub(super) async fn check(connect: &Connect) -> Result<Vec<Finding>, Failure> {
    let (config, security) = connect.settings()?;
    let mut findings = Vec::new();
    let examined = match Client::connect_secured(config, &security).await {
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
    let (found, Probed { unreachable, silent }) =
        join(service.health(&context), probe(&admin, &view)).await;
    findings.extend(silent.iter().map(|text| {
        let advice = "check that its process runs and is not overloaded; restart it if it hangs";
        Finding::ok("health", text).advising(Status::Problem, advice)
    }));
    let found = found?;
    findings.extend(
        health(&found).into_iter().filter(|it| silent.is_empty() || it.status != Status::Ok),
    );
    findings.push(addresses(&view, &unreachable));
    let voters = admin.quorum_status().await?.voters.len();
    findings.push(match &found.remark {
        Some(remark) => Finding::new("quorum", Status::Warning, remark),
        None => Finding::ok("quorum", count(voters, "voter"))
            .warn_if(voters == 1, "run three voters, so that one can fail"),
    });
    let defaults = admin.describe_configs(ConfigResource::Cluster).await?;
    let default = defaults.iter().find(|it| it.name == MIN_ISR && it.source != "default");
    findings.extend(replication(&view, default.and_then(|it| it.value.as_ref()?.parse().ok())));
    findings.extend([racks(&view), balance(&view)]);
    findings.extend(Box::pin(service.omitted_topics(&context)).await.map(|omitted| {
        let advice = "grant it Describe and DescribeConfigs on all topics";
        Finding::ok("permissions", format!("replication, racks and balance: {omitted}"))
            .advising(Status::Warning, advice)
    }));
    if found.healthy && silent.is_empty() {
        let upgrade = service.upgrade_status(&context).await?;
        let (level, newest) = (upgrade.level, upgrade.newest_level);
        findings.push(Finding::ok("upgrade", format!("format level {level} of {newest}")).warn_if(
            level < newest,
            "finish the upgrade; `kontiki cluster upgrade status` shows what is left",
        ));
    }
    Ok(())
}

fn health(health: &Health) -> Vec<Finding> {
    let problem = |text: &String| {
        let advice = if text.contains("no active controller") || text.contains("has no leader") {
            "start a majority of the voters; `kontiki quorum status` lists them"
        } else if text.contains("without a leader") || text.contains("out of sync") {
            "`kontiki explain partition TOPIC NUMBER` names the broker to start or wait for"
        } else if text.contains("is fenced") {
            "start the broker, check its network, or remove it from the cluster"
        } else if text.contains("log directory") {
            "repair or replace the disk, and restart the broker"
        } else {
            return Finding::new("health", Status::Problem, text);
        };
        Finding::ok("health", text).advising(Status::Problem, advice)
    };
    let sizes = [count(health.brokers.len(), "broker"), count(health.partitions, "partition")];
    let healthy = health.healthy.then(|| Finding::ok("health", sizes.join(", ")));
    let warnings = health.warnings.iter().map(|it| Finding::new("health", Status::Warning, it));
    healthy.into_iter().chain(health.problems.iter().map(problem)).chain(warnings).collect()
}

fn live(view: &ClusterView) -> impl Iterator<Item = &BrokerView> {
    view.brokers.values().filter(|broker| !broker.fenced)
}

/// The brokers that the metadata calls live, and that do not serve this host.
#[derive(Default)]
struct Probed {
    /// Their advertised address accepts no connection.
    unreachable: Vec<String>,
    /// They accept a connection but do not answer. The kernel does that for a frozen process.
    silent: Vec<String>,
}

async fn probe(admin: &Admin, view: &ClusterView) -> Probed {
    let probes = live(view).map(|broker| async move {
        let address = &broker.endpoints.client;
        let connecting = TcpStream::connect((address.host.as_str(), address.port));
        let is_open = matches!(timeout(CONNECT_TIMEOUT, connecting).await, Ok(Ok(_)));
        let answer = match is_open {
            true => Some(timeout(ANSWER_TIMEOUT, admin.ping(address)).await),
            false => None,
        };
        (format!("broker {} at {address}", broker.node_id), answer)
    });
    let mut probed = Probed::default();
    for (broker, answer) in join_all(probes).await {
        let reason = match answer {
            None => {
                probed.unreachable.push(broker);
                continue;
            }
            Some(Ok(Ok(()))) => continue,
            Some(Ok(Err(client::Error::Unreachable { cause, .. }))) => cause,
            Some(Ok(Err(error))) => error.to_string(),
            Some(Err(_)) => format!("timed out after {} s", ANSWER_TIMEOUT.as_secs()),
        };
        probed.silent.push(format!("{broker} accepts connections but does not answer: {reason}"));
    }
    probed
}

fn addresses(view: &ClusterView, unreachable: &[String]) -> Finding {
    const ADVICE: &str = "set advertised.listeners to addresses that clients can reach";
    if !unreachable.is_empty() {
        let found = format!("cannot connect to {}", listed(unreachable));
        return Finding::ok("addresses", found).advising(Status::Problem, ADVICE);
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

/// The topics with a partition that `is_bad`.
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
    use crate::types::{Endpoints, HostPort, LeaderEpoch, PartitionEpoch, Uuid};

    /// Brokers 1 and up, as host and rack.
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
