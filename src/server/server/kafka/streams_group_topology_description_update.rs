//! StreamsGroupTopologyDescriptionUpdate: answered as by a Kafka broker without a topology description plugin.

use super::dispatch::{Call, Reply};
use super::refusal::outcome;
use crate::protocol::kafka::{
    StreamsGroupTopologyDescriptionUpdateRequest as Request,
    StreamsGroupTopologyDescriptionUpdateResponse as Response,
};

pub(super) async fn handle(call: Call, request: Request) -> Reply<Response> {
    let (error_code, error_message) =
        outcome(call.service().update_topology_description(&call.context, &request.group_id));
    Response { error_code, error_message, ..Default::default() }.into()
}
