//! Encodes a [`LinkOptions`] together with the options that its own encoding leaves out. Use it with `#[serde(with)]`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{AddedOptions, LinkOptions};

pub fn serialize<S: Serializer>(options: &LinkOptions, serializer: S) -> Result<S::Ok, S::Error> {
    (options, &options.added, options.added.syncs_roles).serialize(serializer)
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<LinkOptions, D::Error> {
    let (options, added, syncs_roles) = Deserialize::deserialize(deserializer)?;
    Ok(LinkOptions { added: AddedOptions { syncs_roles, ..added }, ..options })
}
