//! The JSON Schema of ids and epochs, for the OpenAPI document.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{LeaderEpoch, NodeId, PartitionEpoch};

/// Implements `JsonSchema` for types that are plain 32-bit integers in JSON.
macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                i32::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                i32::json_schema(generator)
            }
        }
    )*};
}

numbers!(NodeId, LeaderEpoch, PartitionEpoch);
