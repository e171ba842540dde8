//! DescribeCluster: the brokers.

use super::dispatch::{Call, Reply};
use super::refusal::{DONE, refused};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, ENDPOINT_BROKERS,
    ENDPOINT_CONTROLLERS, OPERATIONS_OMITTED,
};
use crate::service::Resource;

pub(super) async fn handle(
    call: Call,
    request: DescribeClusterRequest,
) -> Reply<DescribeClusterResponse> {
    let (error_code, error_message) = match request.endpoint_type {
        ENDPOINT_BROKERS => DONE,
        ENDPOINT_CONTROLLERS => refused(
            ErrorCode::MismatchedEndpointType,
            "this is a broker listener; use --bootstrap-server",
        ),
        other => {
            refused(ErrorCode::UnsupportedEndpointType, format!("unknown endpoint type {other}"))
        }
    };
    let mut response = DescribeClusterResponse {
        error_code,
        error_message,
        endpoint_type: request.endpoint_type,
        ..Default::default()
    };
    if error_code == 0 {
        let image = call.service().view(&call.context);
        let (cluster_id, controller) = call.service().cluster_identity();
        response.cluster_id = cluster_id.to_string().into();
        response.controller_id = image.controller_id(controller).0;
        let shown = image.brokers().filter(|(_, fenced)| !fenced || request.include_fenced_brokers);
        let brokers = shown.map(|(broker, is_fenced)| DescribeClusterBroker {
            broker_id: broker.node_id,
            host: broker.host,
            port: broker.port,
            rack: broker.rack,
            is_fenced,
        });
        response.brokers = brokers.collect();
        let asked = request.include_cluster_authorized_operations;
        response.cluster_authorized_operations =
            if asked { image.authorized_operations(Resource::Cluster) } else { OPERATIONS_OMITTED };
    }
    response.into()
}
