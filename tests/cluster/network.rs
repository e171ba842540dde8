//! Tests DNS resolver outages and connection timeouts.

use kontiki_protocol::types::time;

use super::harness::{eventually, kontiki};
use super::shim::Shim;
use super::workload::{Load, TOPIC};

const WORKS: u32 = 0;
const FAILS: u32 = 1;
const HANGS: u32 = 2;

#[tokio::test(flavor = "multi_thread")]
async fn failover_and_shutdown_need_no_resolver() {
    for outage in [FAILS, HANGS] {
        let shim = Shim::build();
        let mut cluster = shim.launch(&[]).await;
        cluster.ready().await;
        cluster.create_topic(TOPIC, 3).await;
        let load = Load::start(&cluster, TOPIC).await;

        let (start, before) = (time::now(), shim.recorded("lookups").len());
        shim.set("resolver", outage);
        let controller = cluster.controller().await;
        cluster.kill(controller);
        let successor = cluster.other_controller(&[controller]).await;
        load.progress().await;
        eventually("the outage is logged", || {
            let log = cluster.node(successor).log();
            async move { log.contains("using its last address").then_some(()).ok_or(log) }
        })
        .await;
        // Three nodes look up three names, each at most twice a second.
        let lookups = (shim.recorded("lookups").len() - before) as u64;
        assert!(lookups <= 18 * (start.elapsed().as_secs() + 2), "{lookups} look-ups");

        load.check(&cluster).await;
        cluster.stop(successor).await;
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_names_the_host_that_does_not_resolve_and_waits_for_it() {
    for outage in [FAILS, HANGS] {
        let shim = Shim::build();
        shim.set("resolver", outage);
        let mut cluster = shim.launch(&[]).await;
        let parts = [" WARN ", "cannot resolve host name", "node-2.test"];
        eventually("the name is logged", || {
            let log = cluster.node(1).log();
            let warned = log.lines().any(|line| parts.iter().all(|part| line.contains(part)));
            async move { warned.then_some(()).ok_or(log) }
        })
        .await;
        shim.set("resolver", WORKS);
        cluster.ready().await;
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_time_outs_follow_the_network_profile_and_spare_clients() {
    for (profile, expected_ms) in [("lan", "2000"), ("wan", "8000")] {
        let (nodes, client) = (Shim::build(), Shim::build());
        let mut cluster = nodes.launch(&[("network.profile", profile)]).await;
        cluster.ready().await;
        cluster.create_topic(TOPIC, 3).await;
        let mut timeouts = nodes.recorded("user-timeouts");
        timeouts.dedup();
        assert_eq!(timeouts, [expected_ms]);

        let mut list = kontiki();
        list.args(["topic", "list", "--bootstrap", &cluster.bootstrap().join(",")]);
        assert!(list.env("LD_PRELOAD", client.library()).output().expect("runs").status.success());
        assert_eq!(client.recorded("user-timeouts"), [""; 0]);
    }
}
