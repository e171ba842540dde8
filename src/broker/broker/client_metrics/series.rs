//! Turns the metrics that a client pushes (KIP-714, in OTLP) into Prometheus series of bounded number and size.
//!
//! Invariant: a client's text becomes only label values, and label names that are valid and not the broker's own.

use std::collections::BTreeMap;

use prost::Message;

use super::otlp::{DELTA, KeyValue, MetricsData, Number, Point, Scalar};
use crate::types::metrics::label_value;

/// The most series kept from one push of a client's metrics, so that one client cannot use up the broker's default
/// series limit.
const SERIES_PER_CLIENT_MAX: usize = 2000;
const ATTRIBUTES_MAX: usize = 16;
/// The most bytes that the name and attributes of one series may take together.
const SERIES_SIZE_MAX: usize = 1024;
/// The labels that the broker or Prometheus sets.
const RESERVED: [&str; 8] =
    ["name", "client_id", "client_instance_id", "principal", "job", "instance", "le", "quantile"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    pub(super) is_counter: bool,
    /// The label names and values, sorted by name. The metric's name is the label `name`.
    pub(super) labels: Vec<(String, String)>,
}

/// The metrics that a client has sent in one PushTelemetry request.
#[derive(Debug, Default)]
pub(super) struct Pushed {
    /// The value of each series, and whether it is a delta to add to the previous value.
    pub(super) values: BTreeMap<Series, (f64, bool)>,
    /// The number of pushed data points that were left out: not subscribed to, invalid, or over a limit. A metric that
    /// is neither a sum nor a gauge counts as one.
    pub(super) dropped: u64,
}

/// Decodes an OTLP payload, keeping the metrics whose names start with one of `prefixes`. The prefix `*` matches all.
pub(super) fn decode(payload: &[u8], prefixes: &[String]) -> Result<Pushed, prost::DecodeError> {
    let mut pushed = Pushed::default();
    for resource in MetricsData::decode(payload)?.resources {
        let common = resource.resource.unwrap_or_default().attributes;
        for metric in resource.scopes.into_iter().flat_map(|scope| scope.metrics) {
            let is_wanted = prefixes.iter().any(|it| it == "*" || metric.name.starts_with(it));
            let Some(data) = metric.sum.or(metric.gauge) else {
                pushed.dropped += 1;
                continue;
            };
            // Java sends NaN for a metric without samples, which would spoil every aggregate over it.
            let is_empty = |it: &Point| matches!(it.value, Some(Number::Double(it)) if it.is_nan());
            for point in data.points.iter().filter(|point| !is_empty(point)) {
                let has_room = is_wanted && pushed.values.len() < SERIES_PER_CLIENT_MAX;
                let labels = has_room.then(|| labels(&metric.name, &common, point)).flatten();
                let Some((labels, value)) = labels.zip(point.value) else {
                    pushed.dropped += 1;
                    continue;
                };
                let series = Series { is_counter: data.is_monotonic, labels };
                pushed.values.insert(series, (float(value), data.temporality == DELTA));
            }
        }
    }
    Ok(pushed)
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus stores every sample as a double")]
fn float(number: Number) -> f64 {
    match number {
        Number::Double(value) => value,
        Number::Int(value) => value as f64,
    }
}

/// Builds the Prometheus labels of a data point. `None` if its attributes are too many or too long.
fn labels(name: &str, common: &[KeyValue], point: &Point) -> Option<Vec<(String, String)>> {
    if common.len() + point.attributes.len() > ATTRIBUTES_MAX {
        return None;
    }
    let mut room = SERIES_SIZE_MAX.checked_sub(name.len())?;
    let mut labels = BTreeMap::from([("name".to_owned(), label_value(name).into_owned())]);
    for attribute in common.iter().chain(&point.attributes) {
        let value = match attribute.value.as_ref().and_then(|value| value.scalar.as_ref()) {
            Some(Scalar::Text(text)) if text.len() > room => return None,
            // To Prometheus, an empty label is no label.
            Some(Scalar::Text(text)) if text.is_empty() => continue,
            Some(Scalar::Text(text)) => label_value(text).into_owned(),
            Some(Scalar::Bool(value)) => value.to_string(),
            Some(Scalar::Int(value)) => value.to_string(),
            Some(Scalar::Double(value)) => value.to_string(),
            None => continue,
        };
        room = room.checked_sub(attribute.key.len() + value.len())?;
        labels.insert(label_name(&attribute.key), value);
    }
    Some(labels.into_iter().collect())
}

fn label_name(key: &str) -> String {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let is_free =
        name.starts_with(|c: char| c.is_ascii_alphabetic()) && !RESERVED.contains(&&*name);
    if is_free { name } else { format!("attribute_{name}") }
}
