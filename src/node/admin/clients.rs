//! The route `/v1/clients`.

use schemars::JsonSchema;
use serde::Serialize;

use super::call::Call;
use super::input::{Filtered, Query};
use super::output::{Json, Reply};
use crate::cluster::usage::ClientListing;
use crate::service::usage::clients::{ClientFilter, ClientView};

#[derive(Serialize, JsonSchema)]
pub(super) struct ClientList {
    clients: Vec<ClientView>,
    /// The number of items that match the filter, across all pages.
    total: usize,
    /// The reason why the clients of some broker are missing.
    unknown: Option<String>,
}

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<ClientFilter>,
) -> Reply<ClientList> {
    let ClientListing { clients, unknown } =
        call.cluster.list_clients(&call.context, &filter).await?;
    Ok(Json(ClientList { total: clients.len(), clients: page.of(clients), unknown }))
}
