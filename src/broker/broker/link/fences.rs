//! Fences: the ACLs with which a cluster link stops writes to topics at its source. A link removes only
//! the fences that it has set.

use std::collections::BTreeSet;

use crate::broker::Broker;
use crate::controller::Refusal;
use crate::controller::link::{KeepLink, Upkeep};
use crate::link::source::Source;
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;

impl Broker {
    /// Returns those of `topics` that `link` itself has fenced at the source.
    pub(super) fn own_fences(&self, link: &str, topics: &[String]) -> BTreeSet<String> {
        &self.image().link_additions(link).fenced & &topics.iter().cloned().gather()
    }

    pub(super) async fn fence(
        &self,
        link: &str,
        source: &Source,
        topics: &[String],
    ) -> Result<(), Refusal> {
        let present = source.fenced_topics(&source.layout(Some(&[])).await?).await?;
        let new = Vec::from_iter(topics.iter().filter(|it| !present.contains(*it)).cloned());
        if new.is_empty() {
            return Ok(());
        }
        self.record_fences(link, Upkeep::Fenced(new.clone())).await?;
        let fenced = source.set_fence(&new, true).await;
        // After any other error, some fences may exist.
        if fenced.as_ref().is_err_and(|it| {
            matches!(
                it.code,
                ErrorCode::SecurityDisabled
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::UnsupportedVersion
            )
        }) {
            self.record_fences(link, Upkeep::Unfenced(new)).await?;
        }
        fenced
    }

    pub(super) async fn unfence(
        &self,
        link: &str,
        source: &Source,
        topics: &[String],
    ) -> Result<(), Refusal> {
        let own = Vec::from_iter(self.own_fences(link, topics));
        if own.is_empty() {
            return Ok(());
        }
        source.set_fence(&own, false).await?;
        self.record_fences(link, Upkeep::Unfenced(own)).await
    }

    async fn record_fences(&self, link: &str, upkeep: Upkeep) -> Result<(), Refusal> {
        self.submit_for_link(link, KeepLink { link: link.to_owned(), upkeep }).await
    }
}
