//! The well-known `.proto` files, which a schema can import without declaring a reference.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::Message;
use prost_reflect::DescriptorPool;

use super::limits::Budget;
use super::link::link;
use super::model::File;
use super::pool::{EnumType, Messages, Pool};
use super::read::read;

/// The definitions of all `google/type/*.proto` files, combined in one file.
pub const GOOGLE_TYPE: &str = include_str!("google_type.proto");
/// The definitions of all `confluent/type/*.proto` files, combined in one file.
pub const CONFLUENT_TYPE: &str = include_str!("confluent_type.proto");

/// The messages and enums of `descriptor.proto`. They define the standard options, which a schema
/// can use without importing that file.
pub(super) static STANDARD: LazyLock<(Messages, HashMap<String, EnumType>)> = LazyLock::new(|| {
    let mut pool = Pool::default();
    let file = find("google/protobuf/descriptor.proto").expect("the library has it");
    link(&mut pool, &file, &[]).expect("the file is valid");
    (pool.messages, pool.enums)
});

pub(super) fn find(path: &str) -> Option<File> {
    let parse = |text| read(text, &Budget::default()).ok();
    match path.strip_suffix(".proto")?.rsplit_once('/')? {
        ("google/type", stem) => part(parse(GOOGLE_TYPE)?, stem),
        ("confluent/type", stem) => part(parse(CONFLUENT_TYPE)?, stem),
        ("confluent/types", "decimal") => parse("import public 'confluent/type/decimal.proto';"),
        ("confluent", "meta") => parse(include_str!("confluent_meta.proto")),
        _ => File::decode(&*DescriptorPool::global().get_file_by_name(path)?.encode_to_vec()).ok(),
    }
}

fn part(mut all: File, stem: &str) -> Option<File> {
    all.messages.retain(|it| stem_of(&it.name) == stem);
    all.enums.retain(|it| stem_of(&it.name) == stem);
    (all.messages.len() + all.enums.len() > 0).then_some(all)
}

fn stem_of(name: &str) -> String {
    match name {
        "CalendarPeriod" => "calendar_period",
        "LocalizedText" => "localized_text",
        "PhoneNumber" => "phone_number",
        "PostalAddress" => "postal_address",
        "TimeZone" => "datetime",
        _ => name,
    }
    .to_ascii_lowercase()
}
