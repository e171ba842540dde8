//! The clients of all brokers.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::broker::usage::ClientPage;
use crate::contents::Survey;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::usage::calls::ReportClients;
use crate::service::usage::clients::{ClientFilter, ClientSums, ClientView};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::{ClusterService, Result, refused};

#[derive(Debug, Serialize)]
pub struct ClientListing {
    pub clients: Vec<ClientView>,
    /// The reason why the clients of some broker are missing.
    pub unknown: Option<String>,
}

impl ClusterService {
    /// Lists the clients that any broker has seen in the last day. Fails if no broker answers.
    pub async fn list_clients(
        &self,
        context: &RequestContext,
        filter: &ClientFilter,
    ) -> Result<ClientListing> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        if let Some(topic) = &filter.topic {
            self.visible_topic(context, topic).await?;
        }
        let (mut survey, mut sums) = (Survey::start(self).await, ClientSums::default());
        let mut pages = survey.ask(ReportClients { after: None }).await;
        if let Some(denial) = survey.denial() {
            return Err(denial.clone().into());
        }
        if pages.is_empty() {
            return Err(refused(
                ErrorCode::LeaderNotAvailable,
                survey.explain("no broker reported its clients"),
            ));
        }
        while !pages.is_empty() {
            let mut calls = BTreeMap::new();
            for (broker, ClientPage { clients, next }) in pages {
                sums.add(broker, clients);
                calls.extend(
                    next.map(|key| (broker, Sealed::new(&ReportClients { after: Some(key) }))),
                );
            }
            pages = survey.ask_each(|broker| calls.get(&broker)).await;
        }
        let mut clients = sums.into_views(&self.topic_names(context).await?, filter);
        for client in &mut clients {
            client.groups.retain(|it| self.may_describe(context, Resource::Group(it)));
            client
                .transactional_ids
                .retain(|it| self.may_describe(context, Resource::TransactionalId(it)));
        }
        Ok(ClientListing {
            clients,
            unknown: survey.gap("the clients of some brokers are missing"),
        })
    }
}
