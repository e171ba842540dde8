//! Sends a call to all live brokers concurrently, and records why any of them did not answer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::ClusterService;
use crate::client::{Admin, Error};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::content_calls::BrokerAnswer;
use crate::service::envelope::ClientCall;
use crate::types::text::nodes;
use crate::types::{ClusterId, HostPort, NodeId};

/// How long to wait for a broker's answer. Until it is fenced, a frozen broker adds this delay to the first of a series
/// of calls to all brokers; the later calls skip it.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Survey {
    /// The admin client and the cluster's id, or the reason why no broker can be asked.
    client: Result<(Admin, Option<ClusterId>), String>,
    /// Each broker's address, or the reason why it is skipped: it is fenced, or an
    /// earlier call to it failed.
    brokers: BTreeMap<NodeId, Result<HostPort, String>>,
    denial: Option<Refusal>,
    patience: Duration,
}

impl Survey {
    pub(crate) async fn start(service: &ClusterService) -> Self {
        let connect = Box::pin(async {
            let admin = service.source.admin().await?;
            Ok::<_, Error>((admin.clone(), admin.refresh().await?))
        });
        let mut brokers = BTreeMap::new();
        let client = in_time(TIMEOUT, connect).await.map(|(admin, view)| {
            for (id, broker) in &view.brokers {
                let address = (!broker.fenced).then(|| broker.endpoints.client.clone());
                brokers.insert(*id, address.ok_or_else(|| "fenced".to_owned()));
            }
            (admin, view.cluster_id)
        });
        Self { client, brokers, denial: None, patience: TIMEOUT }
    }

    /// Waits this long for each answer, for calls that make a broker ask others.
    pub(crate) fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    /// The reason why some broker is missing from the answers so far, if one is.
    pub(crate) fn gap(&self, lack: &str) -> Option<String> {
        (self.client.is_err() || self.brokers.values().any(Result::is_err))
            .then(|| self.explain(lack))
    }

    pub(super) fn limit_to(&mut self, brokers: &[NodeId]) {
        self.brokers.retain(|id, _| brokers.contains(id));
    }

    pub(crate) async fn ask<T: DeserializeOwned>(
        &mut self,
        call: impl ClientCall<Reply = BrokerAnswer<T>>,
    ) -> BTreeMap<NodeId, T> {
        let call = Sealed::new(&call);
        self.ask_each(|_| Some(&call)).await
    }

    /// Sends each broker its own call, if it has one. The reply to every call must be a `BrokerAnswer<T>`.
    pub(crate) async fn ask_each<'a, T: DeserializeOwned>(
        &mut self,
        call_of: impl Fn(NodeId) -> Option<&'a Sealed>,
    ) -> BTreeMap<NodeId, T> {
        let Ok((admin, cluster_id)) = &self.client else { return BTreeMap::new() };
        let (mut ids, mut asked) = (Vec::new(), Vec::new());
        for (id, address) in &self.brokers {
            let (Ok(address), Some(call)) = (address, call_of(*id)) else { continue };
            ids.push(*id);
            asked.push(in_time(
                self.patience,
                admin.call_enveloped_at::<BrokerAnswer<T>>(address, call),
            ));
        }
        let answers = join_all(asked).await;
        let mut reports = BTreeMap::new();
        for (id, answer) in ids.into_iter().zip(answers) {
            let problem = match answer {
                Ok(Ok(it)) if it.node_id == id && Some(it.cluster_id) == *cluster_id => {
                    reports.insert(id, it.report);
                    continue;
                }
                Ok(Ok(_)) => "the advertised address leads to another broker".to_owned(),
                Ok(Err(refusal)) if refusal.code == ErrorCode::ClusterAuthorizationFailed => {
                    self.denial.insert(refusal).message.clone()
                }
                Ok(Err(refusal)) => refusal.message,
                Err(problem) => problem,
            };
            self.brokers.insert(id, Err(problem));
        }
        reports
    }

    /// The authorization error with which a broker refused the caller, if any did.
    pub(crate) fn denial(&self) -> Option<&Refusal> {
        self.denial.as_ref()
    }

    /// The reason why `broker` did not answer.
    pub(crate) fn problem_of(&self, broker: NodeId) -> String {
        match (&self.client, self.brokers.get(&broker)) {
            (Err(problem), _) | (_, Some(Err(problem))) => problem.clone(),
            _ => "no address is known".to_owned(),
        }
    }

    /// Builds the explanation for a missing value: the text `lack`, followed by the brokers that
    /// did not answer and why.
    pub(crate) fn explain(&self, lack: &str) -> String {
        let mut silent = BTreeMap::<&str, Vec<NodeId>>::new();
        for (id, address) in &self.brokers {
            if let Err(problem) = address {
                silent.entry(problem).or_default().push(*id);
            }
        }
        let mut parts = vec![lack.to_owned()];
        parts.extend(self.client.as_ref().err().cloned());
        parts.extend(
            silent.iter().map(|(problem, ids)| format!("broker {}: {problem}", nodes(ids))),
        );
        parts.join("; ")
    }
}

async fn in_time<T>(
    limit: Duration,
    asked: impl Future<Output = Result<T, Error>>,
) -> Result<T, String> {
    let silence = |_| format!("no answer within {} s", limit.as_secs());
    timeout(limit, asked).await.map_err(silence)?.map_err(|error| error.to_string())
}
