//! AlterClientQuotas: sets or removes the quotas of users, client ids and IP addresses.

use super::dispatch::{Call, Reply};
use super::refusal::{each, filled_in, outcome};
use crate::controller::{QuotaChange, Refusal};
use crate::metadata::security::{QuotaEntity, QuotaValue};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlteredClientQuota, ClientQuotaAlteration,
};

pub(super) async fn handle(
    call: Call,
    request: AlterClientQuotasRequest,
) -> Reply<AlterClientQuotasResponse> {
    let AlterClientQuotasRequest { entries, validate_only } = request;
    let checked: Vec<_> = entries.iter().map(change).collect();
    let changes = checked.iter().flatten().cloned().collect();
    let results = call.service().alter_quotas(&call.context, changes, validate_only).await;
    let results = each(results.map(|it| filled_in(checked, it).collect()), entries.len());
    let entries = entries.into_iter().zip(results).map(|(entry, result)| {
        let (error_code, error_message) = outcome(result);
        AlteredClientQuota { error_code, error_message, entity: entry.entity }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }.into()
}

fn change(entry: &ClientQuotaAlteration) -> Result<QuotaChange, Refusal> {
    if let Some(part) = entry.entity.iter().find(|it| it.entity_name.as_deref() == Some("")) {
        let message = format!("the name of a {:.20} must not be empty", part.entity_type.as_str());
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let parts = entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
    let entity = QuotaEntity::from_parts(parts)
        .map_err(|message| Refusal::new(ErrorCode::InvalidRequest, message))?;
    let operations = (entry.ops.iter())
        .map(|it| (it.key.to_string(), (!it.remove).then(|| QuotaValue::new(it.value))));
    Ok(QuotaChange { entity, operations: operations.collect() })
}
