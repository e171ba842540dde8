//! Configures the `object_store` crate for S3, GCS or Azure.
//!
//! Without credentials, `object_store` would query the cloud's instance metadata service, so credentials are required
//! unless the credentials setting is `instance`. Only the environment variables listed in this module are read.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};

use super::http::Http;
use super::settings::{
    ADDRESSING, AWS_KEY_ID, AWS_SECRET, AWS_TOKEN, AZURE_ACCOUNT, AZURE_KEY, AZURE_SAS,
    BucketSettings, CHECKSUM, CREDENTIALS, CREDENTIALS_FILE, Credentials, DELETE_MODE, ENCRYPTION,
    ENDPOINT, GCS_KEY, GCS_KEY_PATH, KMS_KEY, Provider, REGION, check_value,
};

const RETRY_TIME_MAX: Duration = Duration::from_mins(5);
const GCLOUD_LOGIN: &str = ".config/gcloud/application_default_credentials.json";
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;
/// `object_store` options as (environment variable name, value). The name in lower case is also the
/// `object_store` config key.
type Options = Vec<(&'static str, String)>;

struct Variables {
    /// Alternative sets of environment variables that make up a login. The first set that is fully defined is used.
    logins: &'static [&'static [&'static str]],
    /// Optional environment variables, each with the setting that overrides it, or `""`. Later
    /// variables override earlier ones.
    optional: &'static [(&'static str, &'static str)],
    /// Pairs of a Kontiki setting and the environment variable under whose name `object_store` receives it.
    settings: &'static [(&'static str, &'static str)],
}

const OF_S3: Variables = Variables {
    logins: &[
        &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
        &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
        &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
        &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    ],
    optional: &[
        ("AWS_SESSION_TOKEN", ""),
        ("AWS_ROLE_SESSION_NAME", ""),
        (STS_ENDPOINT, ""),
        ("AWS_DEFAULT_REGION", REGION),
        ("AWS_REGION", REGION),
        ("AWS_ENDPOINT_URL", ENDPOINT),
        ("AWS_ENDPOINT_URL_S3", ENDPOINT),
    ],
    settings: &[
        (AWS_KEY_ID, "AWS_ACCESS_KEY_ID"),
        (AWS_SECRET, "AWS_SECRET_ACCESS_KEY"),
        (AWS_TOKEN, "AWS_SESSION_TOKEN"),
        (ENCRYPTION, "AWS_SERVER_SIDE_ENCRYPTION"),
        (KMS_KEY, "AWS_SSE_KMS_KEY_ID"),
        (REGION, "AWS_REGION"),
        (ENDPOINT, "AWS_ENDPOINT_URL"),
    ],
};

const OF_GCS: Variables = Variables {
    logins: &[&[GOOGLE_KEY_FILE]],
    optional: &[],
    settings: &[
        (GCS_KEY, "GOOGLE_SERVICE_ACCOUNT_KEY"),
        (GCS_KEY_PATH, "GOOGLE_SERVICE_ACCOUNT_PATH"),
        (ENDPOINT, "GOOGLE_BASE_URL"),
    ],
};

const OF_AZURE: Variables = Variables {
    logins: &[
        &["AZURE_STORAGE_ACCOUNT_KEY"],
        &["AZURE_STORAGE_SAS_TOKEN"],
        &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
        &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"],
    ],
    optional: &[("AZURE_STORAGE_ACCOUNT_NAME", AZURE_ACCOUNT), ("AZURE_AUTHORITY_HOST", "")],
    settings: &[
        (AZURE_ACCOUNT, "AZURE_STORAGE_ACCOUNT_NAME"),
        (AZURE_KEY, "AZURE_STORAGE_ACCOUNT_KEY"),
        (AZURE_SAS, "AZURE_STORAGE_SAS_TOKEN"),
        (ENDPOINT, "AZURE_STORAGE_ENDPOINT"),
    ],
};

pub(super) fn options(settings: &BucketSettings, lookup: Lookup<'_>) -> Result<Options, String> {
    let provider = settings.url.provider;
    let variables = match provider {
        Provider::S3 => &OF_S3,
        Provider::Gcs => &OF_GCS,
        Provider::Azure => &OF_AZURE,
    };
    let mut options = Options::new();
    let read = |name: &&'static str| Some((*name, lookup(name).filter(|it| !it.is_empty())?));
    if (provider, settings.credentials) == (Provider::Azure, Credentials::Instance) {
        // It selects one of the machine's user-assigned identities.
        options.extend(read(&"AZURE_CLIENT_ID"));
    } else if settings.credentials == Credentials::Environment {
        let login = variables.logins.iter().find_map(|names| names.iter().map(read).collect());
        options = login.ok_or_else(|| {
            let sets: Vec<_> = variables.logins.iter().map(|it| it.join(" and ")).collect();
            format!("{CREDENTIALS} is environment, but it lacks {}", sets.join(", or "))
        })?;
        for (name, value) in &options {
            let is_path = name.ends_with("_FILE") || provider == Provider::Gcs;
            if !is_path {
                check_value(name, "", value)?;
            }
        }
        for (name, setting) in variables.optional.iter().filter(|it| settings.get(it.1).is_none()) {
            if let Some((name, value)) = read(name) {
                check_value(name, if name == STS_ENDPOINT { ENDPOINT } else { setting }, &value)?;
                options.push((name, value));
            }
        }
    }
    let set = variables.settings.iter();
    options.extend(set.filter_map(|(key, name)| Some((*name, settings.get(key)?.to_owned()))));
    if settings.get(ADDRESSING) == Some("virtual") {
        let is_endpoint = |name| variables.optional.contains(&(name, ENDPOINT));
        if let Some((_, endpoint)) = options.iter_mut().rfind(|it| is_endpoint(it.0)) {
            *endpoint = with_bucket_in_host(endpoint, &settings.url.name)?;
        }
    }

    let has_account = || options.iter().any(|it| it.0 == "AZURE_STORAGE_ACCOUNT_NAME");
    let has_login = || lookup("HOME").is_some_and(|it| Path::new(&it).join(GCLOUD_LOGIN).exists());
    match (provider, settings.credentials) {
        (Provider::Azure, _) if !has_account() => Err(format!("az:// URLs need {AZURE_ACCOUNT}")),
        (Provider::Gcs, Credentials::Instance) if has_login() => Err(format!(
            "{CREDENTIALS} is instance, but ~/{GCLOUD_LOGIN} would take precedence; remove that file, or use environment \
             with GOOGLE_APPLICATION_CREDENTIALS"
        )),
        _ => Ok(options),
    }
}

/// Prepends the bucket name to the endpoint's host, for virtual-hosted addressing. `object_store` does this only for
/// Amazon's own host names.
fn with_bucket_in_host(endpoint: &str, bucket: &str) -> Result<String, String> {
    let hosted = endpoint.trim_end_matches('/').replacen("://", &format!("://{bucket}."), 1);
    // Neither kind of IP address is valid after a label.
    match url::Url::parse(&hosted) {
        Ok(_) => Ok(hosted),
        Err(_) => Err(format!("{ADDRESSING} is virtual, so {ENDPOINT} needs a host name")),
    }
}

/// Returns the name of the setting or environment variable that points to the GCS key file, and the file's path.
fn gcs_key_file(settings: &BucketSettings, lookup: Lookup<'_>) -> Option<(&'static str, String)> {
    match (settings.url.provider, settings.credentials) {
        (Provider::Gcs, Credentials::Environment) => {
            Some((GOOGLE_KEY_FILE, lookup(GOOGLE_KEY_FILE)?))
        }
        _ => Some((GCS_KEY_PATH, settings.get(GCS_KEY_PATH)?.to_owned())),
    }
}

/// Returns the files that [`connect`] reads. Workload identity token files are omitted, because
/// `object_store` rereads them itself.
pub(super) fn files(settings: &BucketSettings, lookup: Lookup<'_>) -> Vec<String> {
    let named = settings.tls.files().chain(settings.get(CREDENTIALS_FILE)).map(str::to_owned);
    named.chain(gcs_key_file(settings, lookup).map(|it| it.1)).collect()
}

pub(super) fn connect(
    settings: &BucketSettings,
    lookup: Lookup<'_>,
    has_connected: &Arc<AtomicBool>,
) -> Result<Arc<dyn ObjectStore>, String> {
    let settings = &settings.with_keys_of_file()?;
    let options = options(settings, lookup)?;
    let http = Http::new(settings, has_connected.clone())?;
    // The library's message can quote a part of the key.
    build(settings, options, http).map_err(|_| key_problem(settings, lookup))
}

fn key_problem(settings: &BucketSettings, lookup: Lookup<'_>) -> String {
    let key = match gcs_key_file(settings, lookup) {
        Some((name, path)) if path.contains('{') => return format!("{name}: expected a path"),
        Some((name, path)) => match std::fs::read(&path) {
            Ok(key) => key,
            Err(error) => return format!("{name}={path}: {error}"),
        },
        None => settings.get(GCS_KEY).unwrap_or_default().into(),
    };
    let key: serde_json::Value = serde_json::from_slice(&key).unwrap_or_default();
    let problem = format!("cannot read a valid key from {}", settings.credentials_source());
    match key["type"].as_str() {
        None | Some("service_account" | "authorized_user") => problem,
        Some(other) => format!(
            "{problem}: the type {other:?} is not supported; use a service account's key, or {CREDENTIALS}=instance"
        ),
    }
}

fn build(
    settings: &BucketSettings,
    options: Options,
    http: Http,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let retry = RetryConfig {
        backoff: BackoffConfig { base: 4.0, ..BackoffConfig::default() },
        max_retries: settings.retries,
        retry_timeout: RETRY_TIME_MAX,
    };
    let name = &settings.url.name;
    let options = options.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value));
    Ok(match settings.url.provider {
        Provider::S3 => {
            let mut builder = AmazonS3Builder::new()
                .with_bucket_name(name)
                .with_virtual_hosted_style_request(settings.get(ADDRESSING) == Some("virtual"))
                .with_disable_bulk_delete(settings.get(DELETE_MODE) == Some("single"));
            // The signature needs this hash anyway.
            if settings.get(CHECKSUM) != Some("none") {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            for (key, value) in options {
                builder = builder.with_config(key.parse()?, value);
            }
            Arc::new(builder.with_retry(retry).with_http_connector(http).build()?)
        }
        Provider::Gcs => {
            // Its default options would look like those of a metadata service to `Http`.
            let mut builder = GoogleCloudStorageBuilder::new()
                .with_client_options(ClientOptions::new())
                // Batches belong to the JSON API, which an endpoint of the XML API may lack.
                .with_disable_bulk_delete(true)
                .with_bucket_name(name);
            for (key, value) in options {
                builder = builder.with_config(key.parse()?, value);
            }
            Arc::new(builder.with_retry(retry).with_http_connector(http).build()?)
        }
        Provider::Azure => {
            let mut builder = MicrosoftAzureBuilder::new().with_container_name(name);
            for (key, value) in options {
                builder = builder.with_config(key.parse()?, value);
            }
            Arc::new(builder.with_retry(retry).with_http_connector(http).build()?)
        }
    })
}
