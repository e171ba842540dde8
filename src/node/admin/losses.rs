//! The route that confirms losses.

use super::call::Call;
use super::input::{DryRun, Query};
use super::output::{Json, Reply};
use crate::cluster::losses::LossConfirmation;

pub(super) async fn confirm(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Reply<LossConfirmation> {
    Ok(Json(call.cluster.confirm_losses(&call.context, dry_run).await?))
}
