//! Tests that a full broker is reported at format level 8, where it takes calls of its own, and after the finalisation.

use kontiki::client::{Client, Error};
use kontiki_server::service::conditions::bridge_8::{BrokerProbes, ProbeBrokers};
use serde_json::Value;

use crate::harness::eventually;
use crate::node::GoldenNode;
use crate::release::Release::New;

/// Waits until one problem has the figures that only broker 3 knows, in the CLI and in the HTTP API of `asked`.
async fn wait_until_named_once(asked: &GoldenNode) {
    let status = || {
        let output = New.output(&asked.address, "cluster status --output json");
        serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))
    };
    eventually("broker 3 is named", || async {
        let answers: [Value; 2] = [status()?, asked.get("/v1/health")?];
        let is_named = answers.iter().all(|health| {
            let problems = health["problems"].to_string();
            problems.matches("broker 3 is out of disk space").count() == 1
                && problems.contains("log.dirs.min.free (1000000000000000)")
                && !health.to_string().contains("not-checked")
        });
        if is_named { Ok(()) } else { Err(format!("{answers:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_broker_is_named_before_and_after_finalizing() -> Result<(), Error> {
    let (mut golden, mut full) = (GoldenNode::of("level-1"), GoldenNode::empty(3));
    golden.start().await;
    full.set("controller.quorum.voters", &format!("2@{}", golden.peer_address));
    full.set("log.dirs.min.free", "1000000000000000");
    full.start().await;
    let admin = Client::connect(&[&golden.address]).await?.admin();

    wait_until_named_once(&golden).await;
    let probed = BrokerProbes::read(admin.call_enveloped(&ProbeBrokers).await);
    assert!(probed.iter().any(|it| it.kind.code == "disk-full"), "{probed:?}");

    let finalized = New.run(&golden.address, "cluster upgrade finalize");
    assert_eq!(finalized, "finalized format level 9 (was 8)\n");
    eventually("the probes are refused", || async {
        let probed = BrokerProbes::read(admin.call_enveloped(&ProbeBrokers).await);
        if probed.is_empty() { Ok(()) } else { Err(format!("{probed:?}")) }
    })
    .await;
    wait_until_named_once(&golden).await;
    Ok(())
}
