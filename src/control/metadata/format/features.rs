//! The stored and sent layout of a registration's [`Features`]: a map of named entries, at every format level.
//!
//! A registration is how nodes agree on a level, so it has to be readable before they have. A release adds an entry
//! without a new level, and older nodes keep it unread.
//!
//! Invariant: the conversion loses nothing, because the digest of the metadata covers the encoded registration.

use std::collections::BTreeMap;

use crate::metadata::Features;
use crate::types::listener::ListenerName;

pub(in crate::metadata) type Entries = BTreeMap<String, (i16, i16)>;

/// The value of an entry whose name says all.
const SET: (i16, i16) = (0, 0);
/// Its value is the high and the low half of the limit.
const PARTITIONS_MAX: &str = "max.partitions";
const HAS_BUCKET: &str = "remote.storage";
const TAKES_BACKUPS: &str = "remote.backup";

impl From<Features> for Entries {
    fn from(features: Features) -> Self {
        let Features {
            levels: mut entries,
            listeners,
            protocols,
            inter_broker,
            static_defaults,
            partitions_max,
            has_bucket,
            takes_backups,
            authorizer,
        } = features;
        let mut names = Vec::new();
        names.extend(listeners.iter().map(|(name, at)| format!("listener:{name}://{at}")));
        names.extend(protocols.iter().map(|(name, it)| format!("protocol:{name}={}", it.name())));
        names.extend(inter_broker.map(|name| format!("inter-broker:{name}")));
        names.extend(static_defaults.iter().map(|(key, value)| format!("config:{key}={value}")));
        names.extend(has_bucket.then(|| HAS_BUCKET.to_owned()));
        names.extend(takes_backups.then(|| TAKES_BACKUPS.to_owned()));
        names.extend(authorizer.map(|fingerprint| format!("authorizer:{fingerprint}")));
        entries.extend(names.into_iter().map(|name| (name, SET)));
        entries.extend(partitions_max.map(|limit| {
            let [a, b, c, d] = limit.to_be_bytes();
            (PARTITIONS_MAX.to_owned(), (i16::from_be_bytes([a, b]), i16::from_be_bytes([c, d])))
        }));
        entries
    }
}

impl From<Entries> for Features {
    fn from(entries: Entries) -> Self {
        let mut features = Self::default();
        for (name, value) in &entries {
            read_entry(&mut features, name, *value);
        }
        // An entry that would be written back in another form is not understood, and stays as it is.
        let mut written = Entries::from(features.clone());
        if written.iter().any(|(name, value)| entries.get(name) != Some(value)) {
            features = Self::default();
            for (name, value) in entries.iter().filter(|it| written.get(it.0) == Some(it.1)) {
                read_entry(&mut features, name, *value);
            }
            written = features.clone().into();
        }
        features.levels = entries.into_iter().filter(|it| !written.contains_key(&it.0)).collect();
        features
    }
}

/// Sets the field that the entry stands for. `None` if there is none.
fn read_entry(features: &mut Features, name: &str, (high, low): (i16, i16)) -> Option<()> {
    match name.split_once(':').unwrap_or((name, "")) {
        ("listener", rest) => {
            let (name, address) = rest.split_once("://")?;
            features.listeners.insert(ListenerName::new(name), address.parse().ok()?);
        }
        ("protocol", rest) => {
            let (name, protocol) = rest.split_once('=')?;
            features.protocols.insert(ListenerName::new(name), protocol.parse().ok()?);
        }
        ("inter-broker", name) => features.inter_broker = Some(ListenerName::new(name)),
        ("config", rest) => {
            let (key, value) = rest.split_once('=')?;
            features.static_defaults.insert(key.to_owned(), value.to_owned());
        }
        ("authorizer", fingerprint) => features.authorizer = Some(fingerprint.to_owned()),
        (HAS_BUCKET, "") => features.has_bucket = true,
        (TAKES_BACKUPS, "") => features.takes_backups = true,
        (PARTITIONS_MAX, "") => {
            let limit = u32::from(high.cast_unsigned()) << 16 | u32::from(low.cast_unsigned());
            features.partitions_max = Some(limit);
        }
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::listener::SecurityProtocol;

    fn entries(names: &[&str]) -> Entries {
        names.iter().map(|name| ((*name).to_owned(), SET)).collect()
    }

    #[test]
    fn the_entries_of_released_nodes_are_read_and_written_back() {
        let mut stored = entries(&[
            "listener:OUT-1://[::1]:9094",
            "protocol:OUT-1=SASL_SSL",
            "inter-broker:OUT-1",
            "config:log.cleanup.policy=a=b:c",
            "remote.storage",
            "remote.backup",
            "authorizer:false,1f",
        ]);
        stored.insert("max.partitions".to_owned(), (1, -31_072));
        stored.insert("metadata.version".to_owned(), (1, 8));
        let name = ListenerName::new("OUT-1");
        let expected = Features {
            levels: [("metadata.version".to_owned(), (1, 8))].into(),
            listeners: [(name.clone(), "[::1]:9094".parse().unwrap())].into(),
            protocols: [(name.clone(), SecurityProtocol::SaslSsl)].into(),
            inter_broker: Some(name),
            static_defaults: [("log.cleanup.policy".to_owned(), "a=b:c".to_owned())].into(),
            partitions_max: Some(100_000),
            has_bucket: true,
            takes_backups: true,
            authorizer: Some("false,1f".to_owned()),
        };
        assert_eq!(Features::from(stored.clone()), expected);
        assert_eq!(Entries::from(expected), stored);
    }

    #[test]
    fn entries_that_are_unknown_repeated_or_spelt_otherwise_are_kept() {
        let mut stored = entries(&[
            "duty:new",
            "listener:A://h:1",
            "listener:A://h:2",
            "listener:lower://h:01",
            "protocol:A=QUIC",
            "config:nothing",
            "inter-broker:A",
            "inter-broker:B",
        ]);
        stored.insert("remote.storage".to_owned(), (1, 2));
        let features = Features::from(stored.clone());
        assert_eq!((features.listeners.len(), features.has_bucket), (1, false));
        assert_eq!(Entries::from(features), stored);
    }
}
