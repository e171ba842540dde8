//! The routes under `/v1/deleted-topics`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Body, Consent, Query};
use super::output::{Json, NoContent, Reply};
use super::problem::Problem;
use crate::cluster::deleted::{DeletedList, Selection, UndeleteRequest, Undeleted};
use crate::protocol::ErrorCode;

#[derive(Deserialize, JsonSchema)]
pub(super) struct Sizes {
    /// Ask the brokers for `size_bytes`.
    #[serde(default)]
    sizes: bool,
}

pub(super) async fn list(call: Call, Query(wanted): Query<Sizes>) -> Reply<DeletedList> {
    let mut list = call.cluster.list_deleted_topics(&call.context).await?;
    if wanted.sizes {
        call.cluster.add_deleted_sizes(&mut list.topics).await;
    }
    Ok(Json(list))
}

fn selection(call: &Call) -> Result<Selection, Problem> {
    let id = call.name.parse().map_err(|_| {
        let detail =
            format!("{:.249?} is not a topic id; /v1/deleted-topics lists them", call.name);
        Problem::not_found(ErrorCode::ResourceNotFound, detail)
    })?;
    Ok(Selection { id: Some(id), ..Selection::default() })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Undeletion {
    /// The name that the topic gets; by default, the one that it had.
    name: Option<String>,
    /// Delete the topic that has the name now. That can be undone too.
    #[serde(default)]
    replace: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct UndeletedTopic {
    #[serde(flatten)]
    topic: Undeleted,
    warnings: Vec<String>,
}

pub(super) async fn undelete(
    call: Call,
    (Body(Undeletion { name, replace }), Query(consent)): (Body<Undeletion>, Query<Consent>),
) -> Reply<UndeletedTopic> {
    let request = UndeleteRequest { selection: selection(&call)?, name, replace };
    let (mut topics, review) =
        Box::pin(call.cluster.undelete_topics(&call.context, &request, consent.intent())).await?;
    consent.covers(&review)?;
    Ok(Json(UndeletedTopic { topic: topics.remove(0), warnings: review.texts() }))
}

pub(super) async fn purge(
    call: Call,
    Query(consent): Query<Consent>,
) -> Result<NoContent, Problem> {
    let (_, review) =
        Box::pin(call.cluster.purge_topics(&call.context, &selection(&call)?, consent.intent()))
            .await?;
    consent.covers(&review)?;
    Ok(NoContent)
}
