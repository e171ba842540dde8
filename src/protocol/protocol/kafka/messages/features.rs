//! Key 57: levels of features.

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct UpdateFeaturesRequest {
        [0..] timeout_ms: i32 = 60_000,
        [0..] feature_updates: Vec<FeatureUpdate>,
        [1..] validate_only: bool,
    }

    pub struct FeatureUpdate {
        [0..] feature: Text,
        [0..] max_version_level: i16,
        [0..=0] allow_downgrade: bool,
        /// 1 upgrade, 2 safe downgrade, 3 unsafe downgrade.
        [1..] upgrade_type: i8 = 1,
    }

    pub struct UpdateFeaturesResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..=1] results: Vec<FeatureUpdateResult>,
    }

    pub struct FeatureUpdateResult {
        [0..=1] feature: Text,
        [0..=1] error_code: i16,
        [0..=1] error_message: Option<Text>,
    }
}
