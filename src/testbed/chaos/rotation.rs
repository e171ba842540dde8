//! Replaces the certificate of a running node, and checks that its listeners serve the new one.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::victim::blocking;
use crate::cli::error::Failure;
use crate::dev::{Probe, Secrets};
use crate::types::time;

const RELOAD_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

fn local_id(id: i32) -> u16 {
    u16::try_from(id).expect("local nodes are 1 to 9")
}

pub(super) async fn rotate(data: &Path, id: i32) -> Result<(), Failure> {
    let secrets = Secrets::of(data);
    blocking(move || {
        secrets.issue_node(local_id(id), time::wall_ms()).map_err(|error| {
            Failure::refused(format!("cannot rotate the certificate of node {id}: {error}"))
        })
    })
    .await
}

/// Waits until every listener of node `id` serves the new certificate. `status` is the supervisor's
/// status, which lists their addresses.
pub(super) async fn check(data: &Path, id: i32, status: &Value) -> Result<(), Failure> {
    let probe = Probe::new(&Secrets::of(data), local_id(id))
        .map_err(|error| Failure::refused(error.to_string()))?;
    let node = status["nodes"].as_array().into_iter().flatten().find(|node| node["id"] == id);
    for listener in ["kafka", "peer", "admin"] {
        let address = node.and_then(|node| node[listener].as_str()?.parse().ok());
        let address = address
            .ok_or_else(|| Failure::refused(format!("node {id} has no {listener} address")))?;
        let mut reason = "no response".to_owned();
        let served = async {
            loop {
                reason = match probe.is_served_at(address).await {
                    Ok(true) => return,
                    Ok(false) => "it serves another one".to_owned(),
                    Err(error) => error.to_string(),
                };
                sleep(POLL).await;
            }
        };
        if timeout(RELOAD_MAX, served).await.is_err() {
            return Err(Failure::refused(format!(
                "node {id} did not serve its new certificate at {address} within {RELOAD_MAX:?}: {reason}"
            )));
        }
    }
    Ok(())
}
