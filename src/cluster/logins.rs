//! Ends the console logins of a user.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result};
use crate::controller::logins::EndLogins;
use crate::service::RequestContext;

#[derive(Debug, Serialize, JsonSchema)]
pub struct EndedLogins {
    pub user: String,
    /// How many console logins were ended, or would be in a dry run.
    pub ended: u64,
}

impl ClusterService {
    /// Ends all console logins of `user`. Fails if a live broker may still accept them. Needs Alter on the cluster.
    pub async fn end_logins(
        &self,
        context: &RequestContext,
        user: &str,
        dry_run: bool,
    ) -> Result<EndedLogins> {
        let request = EndLogins { user: user.to_owned(), dry_run };
        let ended = self.source.request(context, &request).await?;
        if !dry_run {
            self.confirm_revocation(context).await?;
        }
        Ok(EndedLogins { user: request.user, ended })
    }
}
