//! UpdateFeatures: finalises the format level. Each of Kafka's own features has one fixed level in a build.

use super::admin_call::AdminCall;
use super::api_versions::FEATURES;
use super::dispatch::Reply;
use super::refusal::{DONE, Outcome, outcome, outcome_of, refused};
use crate::controller::{ControllerRequest, Refusal};
use crate::metadata::KAFKA_FORMAT_FEATURE;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    FeatureUpdate, FeatureUpdateResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use crate::service::AclOperation::Alter;

/// Values of `upgrade_type`.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

pub(super) async fn handle(
    call: AdminCall,
    request: UpdateFeaturesRequest,
) -> Reply<UpdateFeaturesResponse> {
    let current = match call.service().cluster_wide_view(&call.context, Alter) {
        Ok(image) => image.format_level(),
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            return UpdateFeaturesResponse { error_code, error_message, ..Default::default() }
                .into();
        }
    };
    let mut response = respond(&request.feature_updates);
    // As in Kafka, a request is applied whole or not at all.
    if response.error_code == 0 {
        (response.error_code, response.error_message) =
            outcome(finalize(&call, &request, current).await);
    }
    for result in response.results.iter_mut().filter(|it| *it.feature == *KAFKA_FORMAT_FEATURE) {
        result.error_code = response.error_code;
        result.error_message.clone_from(&response.error_message);
    }
    response.into()
}

/// Passes the update of the format level, if the request has one, to the active controller.
async fn finalize(
    call: &AdminCall,
    request: &UpdateFeaturesRequest,
    current: i16,
) -> Result<(), Refusal> {
    let updates = request.feature_updates.iter();
    let updates: Vec<_> = updates.filter(|it| *it.feature == *KAFKA_FORMAT_FEATURE).collect();
    let invalid =
        |code, reason| Err(Refusal::new(code, format!("{KAFKA_FORMAT_FEATURE}: {reason}")));
    let asked = match updates[..] {
        [] => return Ok(()),
        [asked] => asked,
        _ => return invalid(ErrorCode::InvalidRequest, "listed more than once"),
    };
    let level = asked.max_version_level;
    let is_downgrade = asked.upgrade_type != UPGRADE || asked.allow_downgrade;
    if is_downgrade && level > current {
        return invalid(ErrorCode::InvalidUpdateVersion, "cannot downgrade to a newer level");
    }
    let change = ControllerRequest::FinalizeFormat { level, validate_only: request.validate_only };
    call.submit(change, request.timeout_ms).await.map(drop)
}

fn respond(updates: &[FeatureUpdate]) -> UpdateFeaturesResponse {
    let results = updates.iter().map(|asked| {
        let (error_code, error_message) = update(asked);
        FeatureUpdateResult { feature: asked.feature.clone(), error_code, error_message }
    });
    let results: Vec<_> = results.collect();
    let failed = results.iter().find(|result| result.error_code != 0);
    let (error_code, error_message) =
        failed.map_or(DONE, |failed| (failed.error_code, failed.error_message.clone()));
    UpdateFeaturesResponse { error_code, error_message, results, ..Default::default() }
}

fn update(asked: &FeatureUpdate) -> Outcome {
    let (name, level) = (&*asked.feature, asked.max_version_level);
    let hint = format!("to finalize an upgrade, use --feature {KAFKA_FORMAT_FEATURE}=LEVEL");
    if ![UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE].contains(&asked.upgrade_type) {
        return refused(ErrorCode::InvalidUpdateVersion, format!("{name}: unknown upgrade type"));
    }
    match FEATURES.iter().find(|(known, ..)| *known == name) {
        Some((.., current)) if *current == level => DONE,
        Some((.., current)) => refused(
            ErrorCode::InvalidUpdateVersion,
            format!("{name} is fixed at level {current} in this release and cannot be set to {level}; {hint}"),
        ),
        // The controller decides.
        None if name == KAFKA_FORMAT_FEATURE => DONE,
        None => {
            refused(ErrorCode::InvalidUpdateVersion, format!("there is no feature {name}; {hint}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_levels_that_hold_can_be_asked_for() {
        let update = |feature: &'static str, max_version_level| FeatureUpdate {
            feature: feature.into(),
            max_version_level,
            ..Default::default()
        };
        let (name, _, level) = FEATURES[0];
        assert_eq!(respond(&[update(name, level)]).error_code, 0);
        let refused = respond(&[update(name, level), update(name, level + 1)]);
        assert_eq!(refused.error_code, ErrorCode::InvalidUpdateVersion.code());
        assert_eq!(refused.error_message, refused.results[1].error_message);
        assert_eq!(refused.results[0].error_code, 0);
        assert_ne!(respond(&[update("no.such", 1)]).error_code, 0);
        assert_eq!(respond(&[update("streams.version", 1)]).error_code, 0);
        assert_ne!(respond(&[update("streams.version", 0)]).error_code, 0);
    }
}
