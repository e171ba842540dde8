//! Reads the tiered storage location from a node's settings, which may use the keys of Aiven's tiered
//! storage plug-in for Kafka.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::settings::{RETRIES, is_bucket_key};
use super::{BucketSettings, BucketUrl, Location};
use crate::types::settings::keys::{TIER_SWITCH, TIER_URL};

const BUCKET_NAMES: [(&str, &str); 3] = [
    ("rsm.config.storage.s3.bucket.name", "s3"),
    ("rsm.config.storage.gcs.bucket.name", "gs"),
    ("rsm.config.storage.azure.container.name", "az"),
];
const KEY_PREFIX: &str = "rsm.config.key.prefix";
const ENCRYPTION: &str = "rsm.config.encryption.enabled";
/// The default number of retries per request on a node. It is low because background tasks repeat failed
/// steps anyway, and a reader should get its error quickly.
const RETRIES_DEFAULT: &str = "2";

impl Location {
    /// Reads the tiered storage location from a node's settings. Returns `None` if none is configured.
    /// `is_on` is the value of `remote.log.storage.system.enable`, if set.
    pub fn of_node(
        mut settings: BTreeMap<String, String>,
        is_on: Option<bool>,
    ) -> Result<Option<Self>, String> {
        let prefix = settings.get(KEY_PREFIX).map_or("", |it| it.trim_matches('/'));
        let aliases = BUCKET_NAMES.iter().filter_map(|(key, scheme)| {
            Some((*key, format!("{scheme}://{}/{prefix}", settings.get(*key)?)))
        });
        let mut urls = Vec::from_iter(settings.get(TIER_URL).map(|url| (TIER_URL, url.clone())));
        match (urls.is_empty(), is_on) {
            (true, None | Some(false)) => {
                let is_own = |key: &&String| {
                    key.starts_with("remote.storage.") || key.starts_with("remote.backup.")
                };
                let own = settings.keys().find(is_own);
                return own.map_or(Ok(None), |key| {
                    Err(format!("{key} has no effect without {TIER_URL}"))
                });
            }
            (false, Some(false)) => {
                return Err(format!("{TIER_SWITCH} is false, so remove {TIER_URL}"));
            }
            _ => urls.extend(aliases),
        }
        let Some((key, url)) = urls.first() else {
            return Err(format!(
                "{TIER_SWITCH} is true, so set {TIER_URL}; Java plug-ins are not loaded"
            ));
        };
        if let Some((other, _)) =
            urls.iter().find(|it| it.1.trim_end_matches('/') != url.trim_end_matches('/'))
        {
            return Err(format!(
                "{other} with {KEY_PREFIX} names another place than {key}; set only one"
            ));
        }
        if settings.get(ENCRYPTION).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Err(format!("{ENCRYPTION} is not supported; use the encryption of the bucket"));
        }
        settings.retain(|key, _| is_bucket_key(key));
        let location = match BucketUrl::parse(url) {
            Some(url) => {
                settings.entry(RETRIES.to_owned()).or_insert_with(|| RETRIES_DEFAULT.to_owned());
                let url = url.map_err(|reason| format!("{key} is invalid: {reason}"))?;
                Self::Bucket(Box::new(BucketSettings::read(url, &settings)?))
            }
            None => {
                let expected = "expected s3://BUCKET, gs://BUCKET, az://CONTAINER or file:///PATH";
                let path = file_path(url).ok_or_else(|| format!("{key} is invalid: {expected}"))?;
                if let Some(key) = settings.keys().next() {
                    return Err(format!("{key} does not apply to file:// URLs"));
                }
                Self::Directory(path)
            }
        };
        location.open().map(|_| Some(location))
    }
}

/// The path of a `file://` URL.
pub fn file_path(url: &str) -> Option<PathBuf> {
    let is_plain = url.starts_with("file://") && !url.contains(['?', '#']);
    url::Url::parse(url).ok().filter(|_| is_plain)?.to_file_path().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &[(&str, &str)], is_on: Option<bool>) -> Result<Option<String>, String> {
        let keys = [
            ("rsm.config.storage.aws.access.key.id", "id"),
            ("rsm.config.storage.aws.secret.access.key", "secret"),
        ];
        let mut all = BTreeMap::from_iter(
            settings.iter().map(|(key, it)| ((*key).to_owned(), (*it).to_owned())),
        );
        if all.contains_key(BUCKET_NAMES[0].0) {
            all.extend(keys.map(|(key, it)| (key.to_owned(), it.to_owned())));
            all.insert("remote.storage.endpoint".to_owned(), "http://127.0.0.1:1".to_owned());
        }
        Location::of_node(all, is_on).map(|found| found.map(|it| it.to_string()))
    }

    #[test]
    fn the_settings_of_a_plug_in_name_the_bucket_unless_they_contradict_the_url() {
        let (name, prefix) = ((BUCKET_NAMES[0].0, "logs"), (KEY_PREFIX, "a/"));
        assert_eq!(read(&[name, prefix], Some(true)), Ok(Some("s3://logs/a".to_owned())));
        assert!(
            read(&[name, prefix, (TIER_URL, "s3://logs/b")], None)
                .unwrap_err()
                .contains("another place")
        );
        assert!(
            read(&[name, (ENCRYPTION, "true")], Some(true)).unwrap_err().contains("not supported")
        );
    }

    #[test]
    fn no_setting_is_ignored() {
        let (url, region) = ((TIER_URL, "file:///a%20b"), ("remote.storage.region", "eu"));
        assert_eq!(read(&[], None), Ok(None));
        assert_eq!(read(&[url], None), Ok(Some("file:///a b".to_owned())));
        for (settings, is_on) in [
            (&[][..], Some(true)),
            (&[url], Some(false)),
            (&[region], None),
            (&[url, region], None),
            (&[(TIER_URL, "/a")], None),
            (&[(TIER_URL, "file://host/a")], None),
        ] {
            assert!(read(settings, is_on).is_err(), "{settings:?}");
        }
    }
}
