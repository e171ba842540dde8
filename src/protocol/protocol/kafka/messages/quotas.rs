//! Kafka API keys 48 and 49: describing and altering client quotas.

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct DescribeClientQuotasRequest {
        [0..] components: Vec<ClientQuotaFilter>,
        /// If true, excludes entities that have entity types not listed in `components`.
        [0..] strict: bool,
    }

    pub struct ClientQuotaFilter {
        [0..] entity_type: Text,
        /// How to match the entity: 0 for the given name, 1 for the default entity, 2 for any name.
        [0..] match_type: i8,
        [0..] _match: Option<Text>,
    }

    pub struct DescribeClientQuotasResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] entries: Option<Vec<DescribedClientQuota>>,
    }

    pub struct DescribedClientQuota {
        [0..] entity: Vec<ClientQuotaComponent>,
        [0..] values: Vec<ClientQuotaValue>,
    }

    pub struct ClientQuotaComponent {
        [0..] entity_type: Text,
        /// The entity's name, or null for the default entity.
        [0..] entity_name: Option<Text>,
    }

    pub struct ClientQuotaValue {
        [0..] key: Text,
        [0..] value: f64,
    }

    pub struct AlterClientQuotasRequest {
        [0..] entries: Vec<ClientQuotaAlteration>,
        [0..] validate_only: bool,
    }

    pub struct ClientQuotaAlteration {
        [0..] entity: Vec<ClientQuotaComponent>,
        [0..] ops: Vec<ClientQuotaOperation>,
    }

    pub struct ClientQuotaOperation {
        [0..] key: Text,
        [0..] value: f64,
        [0..] remove: bool,
    }

    pub struct AlterClientQuotasResponse {
        [0..] throttle_time_ms: i32,
        [0..] entries: Vec<AlteredClientQuota>,
    }

    pub struct AlteredClientQuota {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] entity: Vec<ClientQuotaComponent>,
    }
}
