//! Reads the batches and snapshots of format levels 1 to 8.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

use super::{CLIENT_METRICS, KEPT_THROTTLES, ROWS, TABLES};
use crate::codec;
use crate::metadata::envelope::RowChange;
use crate::metadata::format::image::ImageV1;
use crate::metadata::tables::TableId;
use crate::metadata::{AbsenceReason, MetadataBatch, MetadataImage, MetadataRecord};
use crate::protocol::envelope::Sealed;
use crate::types::ConfigResource;

/// The config resource that `stored` carries. `None` if it carries none.
pub fn resource(stored: &ConfigResource) -> Option<ConfigResource> {
    let ConfigResource::Topic(name) = stored else { return None };
    let subscription = name.strip_prefix(CLIENT_METRICS);
    let subscription = subscription.map(|name| ConfigResource::ClientMetrics(name.into()));
    subscription.or((**name == *KEPT_THROTTLES).then_some(ConfigResource::KeptThrottles))
}

fn table(stored: &ConfigResource) -> Option<TableId> {
    let ConfigResource::Topic(name) = stored else { return None };
    match name.strip_prefix(ROWS) {
        Some(number) => number.parse().ok().map(TableId::Rows),
        None => TABLES.iter().find(|it| *it.1 == **name).map(|it| it.0),
    }
}

/// A carrier with an unreadable row stays as it is, and replay refuses it.
pub(in crate::metadata::format) fn batch(mut batch: MetadataBatch) -> MetadataBatch {
    for record in &mut batch.records {
        let MetadataRecord::Config { resource: stored, key, value } = record else { continue };
        if let Some(carried) = resource(stored) {
            *stored = carried;
        } else if let Some(change) = row_change(stored, key, value.as_deref()) {
            *record = MetadataRecord::Row(change);
        }
    }
    batch
}

fn row_change(stored: &ConfigResource, key: &str, value: Option<&str>) -> Option<RowChange> {
    let TableId::Rows(table) = table(stored)? else { return None };
    let row = match value {
        Some(text) => Some(Sealed::from_bytes(&BASE64.decode(text).ok()?).ok()?),
        None => None,
    };
    Some(RowChange { table, key: BASE64.decode(key).ok()?, row })
}

/// `summary` is that of the request with which an absence began.
pub(in crate::metadata::format) fn absence_reason(summary: &str) -> AbsenceReason {
    match summary.starts_with("register broker") {
        true => AbsenceReason::Registered,
        false => AbsenceReason::Fenced,
    }
}

/// Reads the body of a snapshot. Version 1 ends before `offline`, version 2 before `unclean` and `absences`, and version
/// 3 before `answers`. The error gives the reason.
pub(in crate::metadata) fn snapshot(version: u16, body: &[u8]) -> Result<MetadataImage, String> {
    let missing_lists = match version {
        1 => 4,
        2 => 3,
        3 => 1,
        _ => 0,
    };
    let mut body = Cow::Borrowed(body);
    for _ in 0..missing_lists {
        body.to_mut().extend(codec::encode::<[u8]>(&[]));
    }
    let stored = codec::decode("image", &body, body.len() as u64).map_err(|it| it.to_string())?;
    let mut image = ImageV1::thaw(stored, |_, summary| Some(absence_reason(summary)))?;
    for (stored, entries) in std::mem::take(&mut image.configs) {
        let Some(table) = table(&stored) else {
            image.configs.insert(resource(&stored).unwrap_or(stored), entries);
            continue;
        };
        for (key, value) in &entries {
            let decode = |text| BASE64.decode(text).map_err(|it| format!("{stored:?}: {it}"));
            image.put_encoded_row(table, &decode(key)?, &decode(value)?)?;
        }
    }
    Ok(image)
}
