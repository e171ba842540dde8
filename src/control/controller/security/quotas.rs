//! Altering client quotas.

use core::net::IpAddr;

use super::{Outcome, QuotaChange, Refusal, check_length, each, refuse, repeated};
use crate::metadata::MetadataImage;
use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaValue, SecurityRecord};
use crate::protocol::ErrorCode::InvalidRequest;

pub(super) fn alter(image: &MetadataImage, changes: &[QuotaChange]) -> Outcome {
    let (stored, twice) = (image.quotas(), repeated(changes.iter().map(|it| &it.entity)));
    each(changes, |QuotaChange { entity, operations }| {
        check_entity(entity)?;
        if twice.contains(entity) {
            return refuse(InvalidRequest, "the quota entity appears twice in the request");
        }
        if !repeated(operations.iter().map(|(key, _)| key)).is_empty() {
            return refuse(InvalidRequest, "a quota key appears twice for one entity");
        }
        let current = stored.get(entity).unwrap_or_default();
        let mut values = current.clone();
        for (name, value) in operations {
            match value {
                Some(value) => values.insert(check_quota(entity, name, *value)?, *value),
                None => QuotaKey::from_name(name).and_then(|key| values.remove(&key)),
            };
        }
        Ok((values != current).then(|| SecurityRecord::Quota { entity: entity.clone(), values }))
    })
}

fn check_entity(entity: &QuotaEntity) -> Result<(), Refusal> {
    // Clients that set no id have the empty one.
    for name in entity.parts().filter_map(|(_, name)| name).filter(|name| !name.is_empty()) {
        check_length(InvalidRequest, "entity name", name)?;
    }
    let problem = match (&entity.ip, entity.parts().count()) {
        (_, 0) => "the quota entity is empty; name a user, a client id or an IP address",
        (Some(_), 2..) => "an IP quota cannot be combined with a user or a client id",
        (Some(ip), _) if ip.name().is_some_and(|it| it.parse::<IpAddr>().is_err()) => {
            "the entity name is not a valid IP address"
        }
        _ => return Ok(()),
    };
    refuse(InvalidRequest, problem)
}

fn check_quota(entity: &QuotaEntity, name: &str, value: QuotaValue) -> Result<QuotaKey, Refusal> {
    let applies =
        |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
    let Some(key) = QuotaKey::from_name(name).filter(applies) else {
        let valid: Vec<_> =
            QuotaKey::VARIANTS.iter().copied().filter(applies).map(QuotaKey::name).collect();
        let message =
            format!("invalid quota key {name:.100}; this entity takes {}", valid.join(", "));
        return refuse(InvalidRequest, message);
    };
    let whole_max = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => Some(i64::MAX),
        QuotaKey::ConnectionCreationRate => Some(i32::MAX.into()),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => None,
    };
    if !value.is_positive() {
        return refuse(InvalidRequest, format!("{name} must be greater than 0, not {value:?}"));
    }
    if let Some(max) = whole_max.filter(|max| !value.is_whole_up_to(*max)) {
        let message = format!("{name} must be a whole number from 1 to {max}, not {value:?}");
        return refuse(InvalidRequest, message);
    }
    Ok(key)
}
