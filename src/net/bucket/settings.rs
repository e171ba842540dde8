//! A bucket's URL and its `remote.storage.*` settings. Access keys use the setting names of Aiven's
//! tiered storage plug-in for Kafka.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use object_store::path::Path;

use crate::http::{Proxy, parse_http};
use crate::properties::read_properties;
use crate::tls;
use crate::types::nearest;

pub const CREDENTIALS: &str = "remote.storage.credentials";
pub(super) const ENDPOINT: &str = "remote.storage.endpoint";
pub(super) const REGION: &str = "remote.storage.region";
pub(super) const RETRIES: &str = "remote.storage.retries";
pub(super) const CREDENTIALS_FILE: &str = "remote.storage.credentials.file";
pub(super) const TIMEOUT: &str = "remote.storage.timeout.ms";
pub(super) const ADDRESSING: &str = "remote.storage.addressing.style";
pub(super) const CHECKSUM: &str = "remote.storage.checksum";
pub(super) const DELETE_MODE: &str = "remote.storage.delete.mode";
pub(super) const ENCRYPTION: &str = "remote.storage.encryption.type";
pub(super) const KMS_KEY: &str = "remote.storage.encryption.kms.key.id";
const PROXY_URL: &str = "remote.storage.proxy.url";
const PROXY_USER: &str = "remote.storage.proxy.username";
const PROXY_PASSWORD: &str = "remote.storage.proxy.password";
pub(super) const AWS_KEY_ID: &str = "rsm.config.storage.aws.access.key.id";
pub(super) const AWS_SECRET: &str = "rsm.config.storage.aws.secret.access.key";
pub(super) const AWS_TOKEN: &str = "rsm.config.storage.aws.session.token";
pub(super) const GCS_KEY: &str = "rsm.config.storage.gcs.credentials.json";
pub(super) const GCS_KEY_PATH: &str = "rsm.config.storage.gcs.credentials.path";
pub(super) const AZURE_ACCOUNT: &str = "rsm.config.storage.azure.account.name";
pub(super) const AZURE_KEY: &str = "rsm.config.storage.azure.account.key";
pub(super) const AZURE_SAS: &str = "rsm.config.storage.azure.sas.token";

const PREFIX: &str = "remote.storage.";
const RETRIES_DEFAULT: usize = 10;
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIMEOUT_MS_MAX: u64 = 600_000;

/// Each accepted property name, the setting that it maps to, and the provider that it is limited to, if any.
const NAMES: [(&str, &str, Option<Provider>); 26] = [
    (CREDENTIALS, CREDENTIALS, None),
    (ENDPOINT, ENDPOINT, None),
    (RETRIES, RETRIES, None),
    (CREDENTIALS_FILE, CREDENTIALS_FILE, None),
    (TIMEOUT, TIMEOUT, None),
    (ADDRESSING, ADDRESSING, Some(Provider::S3)),
    (CHECKSUM, CHECKSUM, Some(Provider::S3)),
    (DELETE_MODE, DELETE_MODE, Some(Provider::S3)),
    (ENCRYPTION, ENCRYPTION, Some(Provider::S3)),
    (KMS_KEY, KMS_KEY, Some(Provider::S3)),
    (PROXY_URL, PROXY_URL, None),
    (PROXY_USER, PROXY_USER, None),
    (PROXY_PASSWORD, PROXY_PASSWORD, None),
    (REGION, REGION, Some(Provider::S3)),
    ("rsm.config.storage.s3.region", REGION, Some(Provider::S3)),
    ("rsm.config.storage.s3.endpoint.url", ENDPOINT, Some(Provider::S3)),
    (AWS_KEY_ID, AWS_KEY_ID, Some(Provider::S3)),
    (AWS_SECRET, AWS_SECRET, Some(Provider::S3)),
    (AWS_TOKEN, AWS_TOKEN, Some(Provider::S3)),
    ("rsm.config.storage.gcs.endpoint.url", ENDPOINT, Some(Provider::Gcs)),
    (GCS_KEY, GCS_KEY, Some(Provider::Gcs)),
    (GCS_KEY_PATH, GCS_KEY_PATH, Some(Provider::Gcs)),
    ("rsm.config.storage.azure.endpoint.url", ENDPOINT, Some(Provider::Azure)),
    (AZURE_ACCOUNT, AZURE_ACCOUNT, Some(Provider::Azure)),
    (AZURE_KEY, AZURE_KEY, Some(Provider::Azure)),
    (AZURE_SAS, AZURE_SAS, Some(Provider::Azure)),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Gcs,
    Azure,
}

impl Provider {
    const ALL: [Self; 3] = [Self::S3, Self::Gcs, Self::Azure];

    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gs",
            Self::Azure => "az",
        }
    }

    /// Returns the provider's two static credential settings. S3 requires both; GCS and Azure require exactly one.
    fn keys(self) -> [&'static str; 2] {
        match self {
            Self::S3 => [AWS_KEY_ID, AWS_SECRET],
            Self::Gcs => [GCS_KEY_PATH, GCS_KEY],
            Self::Azure => [AZURE_KEY, AZURE_SAS],
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketUrl {
    pub(super) provider: Provider,
    /// The name of the bucket or Azure container.
    pub(super) name: String,
    pub(super) prefix: Path,
}

impl BucketUrl {
    /// Parses an `s3://`, `gs://` or `az://` URL. Returns `None` for any other scheme. The prefix is taken literally,
    /// without percent-decoding.
    pub fn parse(url: &str) -> Option<Result<Self, &'static str>> {
        let (scheme, rest) = url.split_once("://")?;
        let provider =
            Provider::ALL.into_iter().find(|it| it.scheme().eq_ignore_ascii_case(scheme))?;
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        Some(match Path::parse(prefix) {
            _ if !is_name => {
                Err("expected SCHEME://BUCKET[/PREFIX]; an endpoint and keys are settings")
            }
            _ if prefix.contains(['?', '#']) => {
                Err("a bucket URL has no query; options are settings")
            }
            Ok(path) if !prefix.starts_with('/') => {
                Ok(Self { provider, name: name.to_owned(), prefix: path })
            }
            _ => Err("the prefix has a control character, or a part that is empty, . or .."),
        })
    }
}

impl BucketUrl {
    pub fn child(&self, name: &str) -> Self {
        Self { prefix: self.prefix.parts().chain([name.into()]).collect(), ..self.clone() }
    }

    /// Splits off the last segment of the prefix, and returns the parent URL and that segment.
    /// `None` if the prefix is empty.
    pub fn parent(&self) -> Option<(Self, String)> {
        let mut parts = Vec::from_iter(self.prefix.parts());
        let name = parts.pop()?.as_ref().to_owned();
        Some((Self { prefix: parts.into_iter().collect(), ..self.clone() }, name))
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.prefix.as_ref().is_empty() { "" } else { "/" };
        write!(f, "{}://{}{separator}{}", self.provider.scheme(), self.name, self.prefix)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Credentials {
    Static,
    /// Static keys in a separate credentials file, which is reloaded when it changes.
    File,
    Environment,
    /// Credentials from the cloud's instance metadata service.
    Instance,
}

#[derive(Clone)]
pub struct BucketSettings {
    pub url: BucketUrl,
    pub(super) credentials: Credentials,
    pub(super) retries: usize,
    /// How long a request may make no progress before it fails.
    pub(super) timeout: Duration,
    pub(super) proxy: Option<Proxy>,
    pub(super) tls: tls::Settings,
    values: BTreeMap<&'static str, String>,
}

impl BucketSettings {
    /// Parses the bucket settings, rejecting any property that would have no effect. Errors omit
    /// values that may be secret.
    pub fn read(url: BucketUrl, properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let (mut values, mut of_tls) = (BTreeMap::new(), BTreeMap::new());
        for (key, value) in properties {
            if let Some(name) = key.strip_prefix(PREFIX).filter(|it| it.starts_with("ssl.")) {
                of_tls.insert(name.to_owned(), value.clone());
            } else if !key.starts_with("config.providers") {
                let setting = setting_of(key, url.provider)?;
                check_value(key, setting, value)?;
                let value = if setting == ENDPOINT { value.trim_end_matches('/') } else { value };
                if values.insert(setting, value.to_owned()).is_some_and(|other| other != value) {
                    return Err(format!("{key} and {setting} differ; set only one"));
                }
            }
        }
        let tls = tls::Settings::of_client(&of_tls).map_err(tls_problem)?;
        let retries = values.get(RETRIES).map_or(Some(RETRIES_DEFAULT), |it| it.parse().ok());
        let retries = retries.ok_or_else(|| format!("{RETRIES}: expected a number from 0 on"))?;
        let credentials = credentials(url.provider, &values)?;
        let timeout_ms = values.get(TIMEOUT).map_or(Some(TIMEOUT_MS_DEFAULT), |it| it.parse().ok());
        let timeout = (timeout_ms.filter(|ms| (1..=TIMEOUT_MS_MAX).contains(ms)))
            .map(Duration::from_millis)
            .ok_or_else(|| format!("{TIMEOUT}: expected a number from 1 to {TIMEOUT_MS_MAX}"))?;
        let proxy = Proxy::read(PREFIX, |key| properties.get(key).map(String::as_str))?;
        if values.contains_key(KMS_KEY) && values.get(ENCRYPTION).is_none_or(|it| it == "AES256") {
            return Err(format!("{KMS_KEY} needs {ENCRYPTION}=aws:kms or aws:kms:dsse"));
        }
        Ok(Self { url, credentials, retries, timeout, proxy, tls, values })
    }

    /// Returns a copy of these settings with the keys currently in the credentials file, if one is configured.
    pub(super) fn with_keys_of_file(&self) -> Result<Self, String> {
        let mut settings = self.clone();
        if let Some(path) = self.get(CREDENTIALS_FILE) {
            let keys = read_keys(path, self.url.provider);
            settings.values.extend(keys.map_err(|it| format!("{CREDENTIALS_FILE}={path}: {it}"))?);
        }
        Ok(settings)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Where the credentials come from, for a message.
    pub(super) fn credentials_source(&self) -> String {
        match self.credentials {
            Credentials::Static => {
                let keys = self.url.provider.keys().into_iter().filter(|it| self.get(it).is_some());
                keys.collect::<Vec<_>>().join(" and ")
            }
            Credentials::File => format!("the keys in {CREDENTIALS_FILE}"),
            Credentials::Environment => "the credentials in the environment".to_owned(),
            Credentials::Instance => "the instance's role".to_owned(),
        }
    }
}

impl fmt::Debug for BucketSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketSettings").field("url", &self.url).finish_non_exhaustive()
    }
}

/// Whether [`BucketSettings::read`] takes this key.
pub(super) fn is_bucket_key(key: &str) -> bool {
    NAMES.iter().any(|it| it.0 == key)
        || key.strip_prefix(PREFIX).is_some_and(|it| it.starts_with("ssl."))
}

fn setting_of(key: &str, provider: Provider) -> Result<&'static str, String> {
    match NAMES.iter().find(|(name, ..)| *name == key) {
        Some((_, setting, only)) if only.is_none_or(|it| it == provider) => Ok(setting),
        Some(_) => Err(format!("{key} does not apply to {}:// URLs", provider.scheme())),
        // It may be a stray line of a key.
        None if !key.contains('.') || key.contains(|it: char| it.is_ascii_uppercase()) => {
            Err("a line is no setting; expected KEY=VALUE as in docs/buckets.md".to_owned())
        }
        None if let Some((name, ..)) = NAMES.iter().find(|it| key.starts_with(it.0)) => {
            Err(format!("a line begins with {name}, and no = follows"))
        }
        None if [".bucket.name", ".container.name", ".key.prefix", ".storage.url"]
            .iter()
            .any(|it| key.ends_with(it)) =>
        {
            Err(format!(
                "{key} is not supported; the bucket and the prefix go in the command's URL"
            ))
        }
        None => Err(match nearest(key, NAMES.iter().map(|it| it.0)) {
            Some(nearest) => format!("{key} is not supported; did you mean {nearest}?"),
            None => format!("{key} is not supported; see docs/buckets.md"),
        }),
    }
}

/// Validates a setting's value, which may end up in a URL or an HTTP header.
pub(super) fn check_value(key: &str, setting: &str, value: &str) -> Result<(), String> {
    let is_label = || value.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    let expected = match setting {
        _ if value.is_empty() => "a value",
        ENDPOINT if parse_http(value).is_none() || value.contains(['?', '#', '@']) => {
            "http[s]://HOST[:PORT][/PATH]"
        }
        ENDPOINT if url::Url::parse(value).is_err() => "a valid host name or address",
        REGION | AZURE_ACCOUNT if !is_label() => "letters, digits and hyphens",
        ADDRESSING if !["path", "virtual"].contains(&value) => "path or virtual",
        CHECKSUM if !["sha256", "none"].contains(&value) => "sha256 or none",
        DELETE_MODE if !["batch", "single"].contains(&value) => "batch or single",
        ENCRYPTION if !["AES256", "aws:kms", "aws:kms:dsse"].contains(&value) => {
            "AES256, aws:kms or aws:kms:dsse"
        }
        GCS_KEY | GCS_KEY_PATH | CREDENTIALS_FILE | PROXY_USER | PROXY_PASSWORD => return Ok(()),
        _ if value.starts_with(['"', '\'']) => "a value without quotes",
        _ if value.starts_with("${") => {
            "config.providers to declare the provider of this placeholder"
        }
        _ if !value.bytes().all(|it| it.is_ascii_graphic()) => "ASCII without spaces",
        _ => return Ok(()),
    };
    Err(format!("{key}: expected {expected}"))
}

fn read_keys(path: &str, provider: Provider) -> Result<BTreeMap<&'static str, String>, String> {
    let allowed = match provider {
        Provider::S3 => &[AWS_KEY_ID, AWS_SECRET, AWS_TOKEN][..],
        Provider::Gcs => &[GCS_KEY],
        Provider::Azure => &[AZURE_KEY, AZURE_SAS],
    };
    let mut keys = BTreeMap::from([(CREDENTIALS, "static".to_owned())]);
    for (key, value) in read_properties(path.as_ref())? {
        let setting = allowed.iter().find(|it| **it == key);
        let setting = *setting.ok_or_else(|| format!("expected only {}", allowed.join(", ")))?;
        check_value(setting, setting, &value)?;
        keys.insert(setting, value);
    }
    credentials(provider, &keys)?;
    Ok(keys)
}

fn credentials(provider: Provider, values: &BTreeMap<&str, String>) -> Result<Credentials, String> {
    let [first, second] = provider.keys();
    let count = [first, second].into_iter().filter(|it| values.contains_key(it)).count();
    let (needed, keys) = match provider {
        Provider::S3 => (2, format!("{first} and {second}")),
        Provider::Gcs | Provider::Azure => (1, format!("either {first} or {second}")),
    };
    match (values.get(CREDENTIALS).map(String::as_str), count) {
        (_, 0) if values.contains_key(AWS_TOKEN) => Err(format!("{AWS_TOKEN} needs {keys}")),
        (None | Some("static"), 0) if values.contains_key(CREDENTIALS_FILE) => {
            Ok(Credentials::File)
        }
        _ if values.contains_key(CREDENTIALS_FILE) => {
            Err(format!("{CREDENTIALS_FILE} is set, so remove {CREDENTIALS}, {first} and {second}"))
        }
        (None, 0) => Err(format!(
            "the bucket needs credentials: set {CREDENTIALS} to environment or instance, or set {keys}"
        )),
        (None | Some("static"), _) if count == needed => Ok(Credentials::Static),
        (None | Some("static"), _) => Err(format!("static credentials need {keys}")),
        (Some("environment"), 0) => Ok(Credentials::Environment),
        (Some("instance"), 0) => Ok(Credentials::Instance),
        (Some(mode @ ("environment" | "instance")), _) => {
            Err(format!("{CREDENTIALS} is {mode}, so remove {first} and {second}"))
        }
        (Some(_), _) => Err(format!("{CREDENTIALS}: expected static, environment or instance")),
    }
}

/// Restores the `remote.storage.` prefix on the `ssl.*` keys in a TLS error message.
pub(super) fn tls_problem(reason: String) -> String {
    format!(" {reason}").replace(" ssl.", &format!(" {PREFIX}ssl.")).split_off(1)
}
