//! Records why a classic group begins a rebalance.

use super::{Classic, Phase};
use crate::coordinator::group::rebalance::{Cause, Culprit, Rebalance};
use crate::types::metrics::shortened;

impl Classic {
    /// Records the cause of a rebalance. Call it before the rebalance starts, while `member` is still in the group.
    /// Only the first cause of a rebalance is kept.
    pub(in crate::coordinator::group) fn note_cause(
        &mut self,
        cause: Cause,
        member: Option<&str>,
        client_reason: Option<&str>,
    ) {
        if self.unreported.is_some() || matches!(self.phase, Phase::Preparing { .. }) {
            return;
        }
        let member = member.and_then(|id| self.members.get_key_value(id));
        let client_reason = client_reason.filter(|it| !it.is_empty());
        self.unreported = Some(Box::new(Rebalance {
            cause,
            protocol: "classic",
            generation: self.generation,
            member: member.map(|(id, it)| Culprit::new(id, &it.client_id, &it.client_host)),
            client_reason: client_reason.map(|it| shortened(it).to_owned()),
        }));
    }
}
