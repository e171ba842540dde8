//! Writes batches and snapshots with the bytes of format levels 1 to 8, so that a node can go back to release 0.4.0.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use imbl::OrdMap;

use super::{CLIENT_METRICS, KEPT_THROTTLES, ROWS, TABLES};
use crate::codec;
use crate::metadata::format::image::ImageV1;
use crate::metadata::tables::TableId;
use crate::metadata::{MetadataBatch, MetadataImage, MetadataRecord};
use crate::types::ConfigResource;

/// The carrier of `resource`. `None` if it needs none.
pub fn resource(resource: &ConfigResource) -> Option<ConfigResource> {
    let name = match resource {
        ConfigResource::ClientMetrics(name) => format!("{CLIENT_METRICS}{name}"),
        ConfigResource::KeptThrottles => KEPT_THROTTLES.to_owned(),
        _ => return None,
    };
    Some(ConfigResource::Topic(name.into()))
}

fn table(id: TableId) -> ConfigResource {
    ConfigResource::Topic(match id {
        TableId::Rows(number) => format!("{ROWS}{number}").into(),
        _ => TABLES.iter().find(|it| it.0 == id).expect("newer tables are rows").1.into(),
    })
}

/// The batch with carriers in place of its newer records. Every reader turns them back, whatever the batch's version.
pub fn batch(batch: &MetadataBatch) -> Cow<'_, MetadataBatch> {
    let mut stored = Cow::Borrowed(batch);
    for (position, record) in batch.records.iter().enumerate() {
        let (resource, key, value) = match record {
            MetadataRecord::Row(change) => (
                table(TableId::Rows(change.table)),
                BASE64.encode(&change.key),
                change.row.as_ref().map(|row| BASE64.encode(codec::encode(row))),
            ),
            MetadataRecord::Config { resource: carried, key, value }
                if let Some(carrier) = resource(carried) =>
            {
                (carrier, key.clone(), value.clone())
            }
            _ => continue,
        };
        stored.to_mut().records[position] = MetadataRecord::Config { resource, key, value };
    }
    stored
}

pub(in crate::metadata) fn snapshot(image: &MetadataImage) -> ImageV1 {
    let configs = image.configs.iter();
    let configs =
        configs.map(|(it, entries)| (resource(it).unwrap_or(it.clone()), entries.clone()));
    let tables = image.tables.encoded().map(|(id, rows)| {
        let rows = rows.map(|(key, value)| (BASE64.encode(key), BASE64.encode(value)));
        (table(id), OrdMap::from_iter(rows))
    });
    ImageV1::freeze(&MetadataImage { configs: configs.chain(tables).collect(), ..image.clone() })
}
