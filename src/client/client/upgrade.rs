//! Reads the cluster's format level, and raises it to finalise an upgrade.
//!
//! Levels are read with ApiVersions, which every release serves, so this works on old and mixed clusters too.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::admin::unexpected;
use super::exchange::{Exchange, Whom};
use super::{Admin, Error};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, KAFKA_FORMAT_FEATURE};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{ApiVersionsRequest, ApiVersionsResponse};
use crate::types::gather::Gather;
use crate::types::tasks::boxed;
use crate::types::{HostPort, NodeId};

/// How long to wait for a node's ApiVersions response before the node is reported as not answering.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The first version of ApiVersions that lists features.
const FEATURES_FROM: i16 = 3;

/// The format level of a cluster, and what its running binaries support.
#[derive(Debug)]
pub struct FormatLevels {
    pub finalized: i16,
    /// The format levels that each registered node supports. `None` if the node does not answer.
    pub supported: BTreeMap<NodeId, Option<RangeInclusive<i16>>>,
}

impl FormatLevels {
    /// False for an Apache Kafka cluster, and for one that is too old for this release.
    pub fn is_supported(&self) -> bool {
        self.finalized >= FORMAT_LEVEL_MIN
    }

    /// The newest format level that any running node supports.
    pub fn newest(&self) -> i16 {
        self.supported.values().flatten().map(|levels| *levels.end()).fold(self.finalized, i16::max)
    }
}

#[doc(hidden)]
impl Admin {
    pub async fn format_levels(&self) -> Result<FormatLevels, Error> {
        let brokers = self.cluster.fetch(Some(Vec::new())).await?.brokers;
        let mut asked = JoinSet::new();
        for broker in &brokers {
            let exchange = Exchange::new(self.cluster.clone());
            let (node_id, address) = (broker.node_id, broker.endpoints.client.clone());
            asked.spawn(boxed(async move { (node_id, api_versions(exchange, address).await) }));
        }
        let answers = asked.join_all().await;
        let levels = answers.iter().filter_map(|(_, answer)| answer.as_ref().map(finalized_level));
        let finalized = levels.max().ok_or_else(|| Error::Unreachable {
            tried: brokers.into_iter().map(|broker| broker.endpoints.client).collect(),
            cause: "no broker reported its format level".to_owned(),
            no_listener: false,
        })?;
        let supported =
            answers.iter().map(|(id, answer)| (*id, answer.as_ref().map(supported_levels)));
        Ok(FormatLevels { finalized, supported: supported.gather() })
    }

    /// Raises the cluster's format level to `level`, or with
    /// `validate_only` checks that it could be raised.
    pub async fn finalize_format(
        &self,
        levels: &FormatLevels,
        level: i16,
        validate_only: bool,
    ) -> Result<(), Error> {
        if level == levels.finalized {
            return Ok(());
        }
        // An active controller that lacks the level could not say which nodes hold it back.
        let outdated = levels.supported.iter().filter_map(|(id, supported)| {
            let newest = *supported.as_ref()?.end();
            (newest < level)
                .then(|| format!("node {id} supports only up to level {newest} (upgrade it)"))
        });
        let reasons: Vec<_> = outdated.collect();
        if !reasons.is_empty() && level <= FORMAT_LEVEL_MAX {
            let message = format!("cannot finalize format level {level}: {}", reasons.join("; "));
            return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message).into());
        }
        match self.submit(ControllerRequest::FinalizeFormat { level, validate_only }).await?.reply {
            ControllerReply::FinalizeFormat { .. } => Ok(()),
            _ => Err(unexpected()),
        }
    }
}

async fn api_versions(mut exchange: Exchange, address: HostPort) -> Option<ApiVersionsResponse> {
    let request = ApiVersionsRequest {
        client_software_name: "kontiki".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let broker = Whom::Broker(address);
    let asked = exchange.attempt(&broker, FEATURES_FROM, &request, |it| it.error_code);
    timeout(NODE_TIMEOUT, asked).await.ok()?.ok()
}

/// Returns the finalized format level in an ApiVersions response. The default is 1, because level-1 binaries
/// do not list the feature.
fn finalized_level(response: &ApiVersionsResponse) -> i16 {
    let feature =
        response.finalized_features.iter().find(|it| it.name.as_str() == KAFKA_FORMAT_FEATURE);
    feature.map_or(1, |it| it.max_version_level)
}

fn supported_levels(response: &ApiVersionsResponse) -> RangeInclusive<i16> {
    let feature =
        response.supported_features.iter().find(|it| it.name.as_str() == KAFKA_FORMAT_FEATURE);
    feature.map_or(1..=1, |it| it.min_version..=it.max_version)
}
