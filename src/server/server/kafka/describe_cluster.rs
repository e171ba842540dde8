//! DescribeCluster: the brokers, or on a controller listener the controllers.

use super::ControllerListener;
use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::outcome_of;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, ENDPOINT_BROKERS,
    ENDPOINT_CONTROLLERS,
};
use crate::service::Resource;
use crate::types::{HostPort, NodeId};

/// The controller id, and the nodes.
type Listed = (NodeId, Vec<DescribeClusterBroker>);

pub(super) async fn handle(
    call: AdminCall,
    request: DescribeClusterRequest,
) -> Reply<DescribeClusterResponse> {
    let mismatched = |kind: &str, asked: &str, flag: &str| {
        let listener = call.context.listener();
        let message =
            format!("{listener} is a {kind} listener, but the request is for {asked}; use {flag}");
        Err(Refusal::new(ErrorCode::MismatchedEndpointType, message))
    };
    let listed = match (request.endpoint_type, call.controller_listener()) {
        (ENDPOINT_BROKERS, None) => Ok(brokers(&call, request.include_fenced_brokers)),
        (ENDPOINT_CONTROLLERS, Some(listener)) => controllers(&call, listener).await,
        (ENDPOINT_CONTROLLERS, None) => mismatched("broker", "controllers", "--bootstrap-server"),
        (ENDPOINT_BROKERS, Some(_)) => mismatched("controller", "brokers", "--bootstrap-controller"),
        (other, _) => Err(Refusal::new(
            ErrorCode::UnsupportedEndpointType,
            format!("unknown endpoint type {other}"),
        )),
    };
    let mut response =
        DescribeClusterResponse { endpoint_type: request.endpoint_type, ..Default::default() };
    match listed {
        Ok((controller, nodes)) => {
            response.cluster_id = call.service().cluster_identity().0.to_string().into();
            (response.controller_id, response.brokers) = (controller.0, nodes);
            if request.include_cluster_authorized_operations {
                response.cluster_authorized_operations =
                    call.service().view(&call.context).authorized_operations(Resource::Cluster);
            }
        }
        Err(refusal) => (response.error_code, response.error_message) = outcome_of(&refusal),
    }
    response.into()
}

fn brokers(call: &AdminCall, include_fenced: bool) -> Listed {
    let image = call.service().view(&call.context);
    let shown = image.brokers().filter(|(_, fenced)| !fenced || include_fenced);
    let brokers = shown.map(|(broker, is_fenced)| DescribeClusterBroker {
        broker_id: broker.node_id,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
        is_fenced,
    });
    (image.controller_id(call.service().cluster_identity().1), brokers.collect())
}

async fn controllers(call: &AdminCall, listener: &ControllerListener) -> Result<Listed, Refusal> {
    let view = call.service().describe_controllers(&call.context).await?;
    let node = |id: NodeId, address: &HostPort| DescribeClusterBroker {
        broker_id: id.0,
        host: address.host.clone().into(),
        port: address.port.into(),
        ..Default::default()
    };
    if let Some(address) = &listener.unshared_address {
        // This node forwards to the active controller.
        let me = call.service().identity().node_id;
        return Ok((me, vec![node(me, address)]));
    }
    let controllers = view.nodes().filter(|it| it.is_controller);
    let controllers = controllers.map(|it| node(it.node_id, &it.address)).collect();
    Ok((view.leader_id.unwrap_or(NodeId::NONE), controllers))
}
