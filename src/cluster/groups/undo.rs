//! Keeps the offsets that a reset replaces.

use std::time::Duration;

use tokio::time::timeout;

use crate::ClusterService;
use crate::controller::former_offsets::NoteFormerOffsets;
use crate::metadata::former_offsets::FormerOffsets;
use crate::service::RequestContext;

/// Offsets can be changed without a quorum, so the command does not wait long for one.
const TIMEOUT: Duration = Duration::from_secs(3);

impl ClusterService {
    /// Writes `former` into the history, and returns the command that puts the offsets back. `None` if there are none.
    /// Adds to `warnings` if the history lacks them.
    pub(crate) async fn keep_former_offsets(
        &self,
        context: &RequestContext,
        former: FormerOffsets,
        warnings: &mut Vec<String>,
    ) -> Option<String> {
        let command = (!former.offsets.is_empty()).then(|| former.undo_command())?;
        let request = NoteFormerOffsets(former);
        let cause = match timeout(TIMEOUT, Box::pin(self.source.request(context, &request))).await {
            Ok(Ok(())) => return Some(command),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no active controller answers".to_owned(),
        };
        let group = request.0.group;
        warnings.push(format!(
            "the history lacks the former offsets of group {group:?}, so save them: {cause}"
        ));
        Some(command)
    }
}
