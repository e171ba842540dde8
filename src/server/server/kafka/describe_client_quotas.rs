//! DescribeClientQuotas: the quotas of the entities that match a filter.

use std::collections::BTreeMap;

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::controller::Refusal;
use crate::metadata::security::{QuotaEntity, QuotaValues};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ClientQuotaComponent, ClientQuotaFilter, ClientQuotaValue, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, DescribedClientQuota,
};

#[derive(Clone, Copy, PartialEq)]
enum Pattern<'a> {
    /// Matches the entity with this name, or the default entity if `None`.
    Exactly(Option<&'a str>),
    Any,
}

pub(super) async fn handle(
    call: Call,
    request: DescribeClientQuotasRequest,
) -> Reply<DescribeClientQuotasResponse> {
    let mut response = DescribeClientQuotasResponse::default();
    match describe(&call, &request) {
        Ok(entries) => response.entries = Some(entries),
        Err(refusal) => (response.error_code, response.error_message) = outcome_of(&refusal),
    }
    response.into()
}

fn describe(
    call: &Call,
    request: &DescribeClientQuotasRequest,
) -> Result<Vec<DescribedClientQuota>, Refusal> {
    let mut quotas = call.service().describe_quotas(&call.context)?;
    let patterns = patterns(&request.components)?;
    quotas.retain(|(entity, _)| {
        let matching = entity.parts().filter(|(kind, name)| {
            patterns
                .get(kind)
                .is_some_and(|it| [Pattern::Any, Pattern::Exactly(*name)].contains(it))
        });
        matching.count() == patterns.len()
            && (!request.strict || entity.parts().count() == patterns.len())
    });
    Ok(quotas.into_iter().map(described).collect())
}

/// Validates the request's filters and returns the name pattern for each entity type.
fn patterns(filters: &[ClientQuotaFilter]) -> Result<BTreeMap<&str, Pattern<'_>>, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let mut patterns = BTreeMap::new();
    for filter in filters {
        let kind = filter.entity_type.as_str();
        QuotaEntity::from_parts([(kind, None)]).map_err(|message| match kind {
            "" => invalid(message),
            _ => Refusal::new(ErrorCode::UnsupportedVersion, message),
        })?;
        let pattern = match (filter.match_type, filter._match.as_deref()) {
            (0, name @ Some(_)) | (1, name @ None) => Pattern::Exactly(name),
            (2, None) => Pattern::Any,
            _ => {
                let rule = "match type 0 with a name, or 1 or 2 without one";
                return Err(invalid(format!("the {kind} filter must have {rule}")));
            }
        };
        if patterns.insert(kind, pattern).is_some() {
            return Err(invalid(format!("there is more than one {kind} filter")));
        }
    }
    if patterns.contains_key("ip") && patterns.len() > 1 {
        return Err(invalid("an ip filter cannot be combined with user or client-id".to_owned()));
    }
    Ok(patterns)
}

fn described((entity, values): (QuotaEntity, QuotaValues)) -> DescribedClientQuota {
    let components = entity.parts().map(|(kind, name)| ClientQuotaComponent {
        entity_type: kind.into(),
        entity_name: name.map(|name| name.to_owned().into()),
    });
    let values = (values.iter())
        .map(|(key, value)| ClientQuotaValue { key: key.name().into(), value: value.get() });
    DescribedClientQuota { entity: components.collect(), values: values.collect() }
}
