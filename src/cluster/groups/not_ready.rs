//! Why a streams group is in the state `NotReady`, and what to do about it.

use schemars::JsonSchema;
use serde::Serialize;

use crate::client::{Admin, GroupView};
use crate::protocol::envelope::Sealed;
use crate::protocol::kafka::StreamsStatus;
use crate::service::streams_readiness::ExplainStreamsGroup;

#[derive(Debug, Serialize, JsonSchema)]
pub struct NotReady {
    /// The status that the application logs, such as `MISSING_SOURCE_TOPICS`; `PENDING` if the cause is gone, or `UNKNOWN`.
    pub status: &'static str,
    pub detail: String,
    pub remedy: &'static str,
}

const UNKNOWN: (&str, &str) = ("UNKNOWN", "The application logs the cause.");

impl NotReady {
    pub(super) async fn of(admin: &Admin, name: &str, group: &GroupView) -> Option<Self> {
        if group.state != "NotReady" {
            return None;
        }
        let call = Sealed::new(&ExplainStreamsGroup { group: name.to_owned() });
        let ((status, remedy), detail) = match Box::pin(admin.try_enveloped(&call)).await {
            Ok(Some((code, detail))) => (status_and_remedy(code), detail),
            Ok(None) => (
                (
                    "PENDING",
                    "Wait for the next heartbeat, or restart the application if it has stopped.",
                ),
                "The topics now fit the topology.".to_owned(),
            ),
            Err(error) => (UNKNOWN, format!("The coordinator gave no cause: {error}")),
        };
        Some(Self { status, detail, remedy })
    }
}

fn status_and_remedy(code: i8) -> (&'static str, &'static str) {
    match code {
        StreamsStatus::MISSING_SOURCE_TOPICS => (
            "MISSING_SOURCE_TOPICS",
            "Create the topics, and restart the application if it has stopped.",
        ),
        StreamsStatus::INCORRECTLY_PARTITIONED_TOPICS => (
            "INCORRECTLY_PARTITIONED_TOPICS",
            "Give joined topics equal partition counts. If a source topic has grown, reset the application with kafka-streams-application-reset.sh.",
        ),
        StreamsStatus::MISSING_INTERNAL_TOPICS => (
            "MISSING_INTERNAL_TOPICS",
            "Each heartbeat tries to create them. If this lasts, check the application's Create ACL and replication.factor; its log has the error.",
        ),
        _ => UNKNOWN,
    }
}
