//! ApiVersions: what the table of served APIs says, and which features there are.

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use crate::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, KAFKA_FORMAT_FEATURE};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, ApiVersionRange, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeature,
    SupportedFeature,
};

/// Kafka's names, the lowest level there is and the one that holds, which is the highest.
pub(super) const FEATURES: &[(&str, i16, i16)] = &[
    // What Kafka 4.4 has; tools want to see that it is there.
    ("metadata.version", 7, 33),
    // Voters can be added and removed (KIP-853).
    ("kraft.version", 0, 1),
    ("group.version", 0, 1),
    ("transaction.version", 0, 2),
    ("eligible.leader.replicas.version", 0, 1),
    ("share.version", 0, 2),
    ("streams.version", 0, 1),
];

/// Before this version, Java clients do not take levels that begin at 0 (KAFKA-17011).
const LEVEL_ZERO_FROM: i16 = 4;
const SOFTWARE_FROM: i16 = 3;

pub(super) async fn handle(call: AdminCall, request: ApiVersionsRequest) -> Reply<ApiVersionsResponse> {
    let service = call.service();
    let cluster_id = service.cluster_identity().0.to_string();
    let checked = check_software(&request, call.version)
        .and_then(|()| check_addressee(&request, &cluster_id, service.identity().node_id.0));
    if let Err(code) = checked {
        return ApiVersionsResponse { error_code: code.code(), ..Default::default() }.into();
    }
    call.context.note_software(&request.client_software_name, &request.client_software_version);
    // Clients that see these two APIs start to poll, and librdkafka to log. Kafka lists them only with a metrics plug-in.
    let has_telemetry = service.has_metrics_subscriptions();
    let is_listed = |api: &Api| {
        has_telemetry || !matches!(api, Api::GetTelemetrySubscriptions | Api::PushTelemetry)
    };
    let image = service.view(&call.context);
    let format = (KAFKA_FORMAT_FEATURE, FORMAT_LEVEL_MIN, image.format_level());
    let features = FEATURES.iter().chain([&format]);
    ApiVersionsResponse {
        api_keys: call.apis().filter(is_listed).map(range).collect(),
        supported_features: supported(call.version),
        finalized_features_epoch: image.features_epoch(),
        finalized_features: features.map(finalized).collect(),
        ..Default::default()
    }
    .into()
}

/// Letters and digits, with dots and hyphens between them (KIP-511).
pub(super) fn check_software(request: &ApiVersionsRequest, version: i16) -> Result<(), ErrorCode> {
    let is_valid = |text: &str| {
        let is_inner = |it: char| matches!(it, '.' | '-');
        !(text.is_empty() || text.starts_with(is_inner) || text.ends_with(is_inner))
            && text.chars().all(|it| it.is_ascii_alphanumeric() || is_inner(it))
    };
    let is_named = is_valid(&request.client_software_name) && is_valid(&request.client_software_version);
    if version < SOFTWARE_FROM || is_named { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

/// A client that came to another broker than it looked for asks its bootstrap servers again (KIP-1242).
fn check_addressee(
    request: &ApiVersionsRequest,
    cluster_id: &str,
    node_id: i32,
) -> Result<(), ErrorCode> {
    match (&request.cluster_id, request.node_id) {
        (None, -1) => Ok(()),
        (None, _) | (_, -1) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), node) if **cluster == *cluster_id && node == node_id => Ok(()),
        _ => Err(ErrorCode::RebootstrapRequired),
    }
}

fn supported(version: i16) -> Vec<SupportedFeature> {
    let all = FEATURES.iter();
    let told = all.filter(|(_, min, _)| *min > 0 || version >= LEVEL_ZERO_FROM);
    let feature = |(name, min_version, max_version): &(&'static str, i16, i16)| {
        let (min_version, max_version) = (*min_version, *max_version);
        SupportedFeature { name: (*name).into(), min_version, max_version }
    };
    let format = (KAFKA_FORMAT_FEATURE, FORMAT_LEVEL_MIN, FORMAT_LEVEL_MAX);
    told.chain([&format]).map(feature).collect()
}

fn finalized((name, _, level): &(&'static str, i16, i16)) -> FinalizedFeature {
    FinalizedFeature { name: (*name).into(), max_version_level: *level, min_version_level: *level }
}

/// The answer to a version that is not served: which ones are.
pub(super) fn unsupported_version() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![range(Api::ApiVersions)],
        ..Default::default()
    }
}

fn range(api: Api) -> ApiVersionRange {
    let (min_version, max_version) = api.advertised().into_inner();
    ApiVersionRange { api_key: api.key(), min_version, max_version }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_from_zero_are_not_told_to_old_clients() {
        assert!(supported(3).iter().all(|feature| feature.min_version > 0));
        let told = supported(4);
        let of_transactions = told.iter().find(|it| *it.name == *"transaction.version");
        let of_transactions = of_transactions.expect("told");
        assert_eq!((of_transactions.min_version, of_transactions.max_version), (0, 2));
    }

    #[test]
    fn software_names_and_versions_are_checked_from_version_3() {
        let check = |name: &'static str, release: &'static str, version| {
            let (client_software_name, client_software_version) = (name.into(), release.into());
            let request = ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
            check_software(&request, version)
        };
        assert_eq!((check("a", "1", 3), check("kafka-go", "1.0-RC.2", 5)), (Ok(()), Ok(())));
        assert_eq!(check("", "", 2), Ok(()));
        for bad in ["", "bad name", "a_b", "-a", "a.", "1+x", "é"] {
            let invalid = Err(ErrorCode::InvalidRequest);
            assert_eq!((check(bad, "1", 3), check("a", bad, 4)), (invalid, invalid), "{bad}");
        }
    }

    #[test]
    fn a_client_learns_that_it_came_to_somebody_else() {
        let check = |cluster_id: Option<&'static str>, node_id| {
            let cluster_id = cluster_id.map(Into::into);
            let request = ApiVersionsRequest { cluster_id, node_id, ..Default::default() };
            check_addressee(&request, "here", 2)
        };
        assert_eq!(check(None, -1), Ok(()));
        assert_eq!(check(Some("here"), 2), Ok(()));
        for (cluster, node) in [("here", 1), ("there", 2)] {
            assert_eq!(check(Some(cluster), node), Err(ErrorCode::RebootstrapRequired));
        }
        assert_eq!(check(None, 2), Err(ErrorCode::InvalidRequest));
        assert_eq!(check(Some("here"), -1), Err(ErrorCode::InvalidRequest));
    }
}
