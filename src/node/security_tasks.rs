//! Background tasks that change the security metadata: they create the initial SCRAM users, and remove
//! expired delegation tokens and console logins.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use crate::controller::envelope::Request;
use crate::controller::logins::ChangeLogin;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, SecurityRequest};
use crate::metadata::logins::ConsoleLogin;
use crate::quorum::Quorum;
use crate::security::audit::{Actor, Audit, Change, Outcome};
use crate::security::initial_users::InitialUsers;
use crate::security::tokens::TokenSettings;
use crate::types::log::{debug, info, warn};
use crate::types::tasks::boxed;

const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);
const LOGIN_SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Spawns, on the current runtime, the task that creates the initial users and the task that removes
/// expired tokens, each only if configured.
pub(super) fn spawn(quorum: &Quorum, users: &InitialUsers, tokens: &TokenSettings, audit: &Audit) {
    if !users.0.is_empty() {
        tokio::spawn(boxed(seed(quorum.clone(), users.clone(), audit.clone())));
    }
    if tokens.secret_key.is_some() {
        tokio::spawn(boxed(sweep(quorum.clone(), tokens.sweep_interval)));
    }
}

async fn seed(quorum: Quorum, users: InitialUsers, audit: Audit) {
    let image = quorum.image();
    let pending = users.pending(&image);
    if pending.is_empty() {
        info!("initial users were applied earlier and are unchanged; `kontiki user` manages them");
        return;
    }
    while !submit(&quorum, SecurityRequest::SeedUsers(pending.clone())).await {
        sleep(RETRY).await;
    }
    for user in pending {
        if user.generation == 0 && image.scram_users().get(&user.name).is_some() {
            warn!(user = ?user.name, "initial user exists and keeps its password; generation=1 replaces it");
        } else {
            info!(user = ?user.name, generation = user.generation, "initial user applied");
            let principal = &format!("node-{}", quorum.status().node_id);
            let address = Ipv4Addr::LOCALHOST.into();
            let actor = Actor { principal, address, listener: "", client_id: None };
            let change = Change::new("ApplyInitialUser", "User", &format!("User:{}", user.name));
            let details = json!({ "generation": user.generation });
            audit.change(actor, change.with(details), Outcome::Success, None);
        }
    }
}

async fn sweep(quorum: Quorum, interval: Duration) {
    loop {
        sleep(interval.max(RETRY)).await;
        let Some(now_ms) = quorum.clock().expiry_ms() else { continue };
        if quorum.image().delegation_tokens().iter().any(|(_, token)| token.is_expired(now_ms)) {
            submit(&quorum, SecurityRequest::RemoveExpiredTokens).await;
        }
    }
}

/// Removes the rows of expired console logins, which no node accepts any more.
pub(super) async fn sweep_logins(quorum: Quorum) {
    loop {
        sleep(LOGIN_SWEEP_INTERVAL).await;
        let Some(now_ms) = quorum.clock().expiry_ms() else { continue };
        if quorum.image().rows::<ConsoleLogin>().keys().any(|it| it.expires_ms <= now_ms) {
            let principal = format!("node-{}", quorum.status().node_id);
            let call = ControllerCall::new(principal, ChangeLogin::RemoveExpired.to_request());
            let outcome = quorum.submit(call, TIMEOUT).await;
            debug!(?outcome, "asked to remove expired console logins");
        }
    }
}

/// Submits a security change to the controller, and returns true if it was applied.
async fn submit(quorum: &Quorum, request: SecurityRequest) -> bool {
    let (summary, node_id) = (request.summary(), quorum.status().node_id);
    let call = ControllerCall::new(format!("node-{node_id}"), ControllerRequest::Security(request));
    match quorum.submit(call, TIMEOUT).await {
        Ok(Ok(ControllerReply::Security { .. })) => return true,
        Ok(Err(refusal)) => {
            warn!(%refusal, "cannot {summary}");
            sleep(TIMEOUT).await;
        }
        outcome => debug!(?outcome, "cannot {summary} yet"),
    }
    false
}
