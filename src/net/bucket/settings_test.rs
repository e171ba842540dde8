//! Tests of bucket URLs, settings and environment variables. The tests create clients but send no
//! requests.

use std::sync::Arc;

use super::providers::{connect, options};
use super::{BucketSettings, BucketUrl};

const S3_KEYS: &str =
    "rsm.config.storage.aws.access.key.id=id rsm.config.storage.aws.secret.access.key=hush";
const ENVIRONMENT: &str = "remote.storage.credentials=environment";

fn pairs(line: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = line.split(' ').filter_map(|it| it.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned()))
}

fn read(url: &str, line: &str) -> Result<BucketSettings, String> {
    let endpoint = pairs("remote.storage.endpoint=http://127.0.0.1:1");
    BucketSettings::read(BucketUrl::parse(url).unwrap()?, &endpoint.chain(pairs(line)).collect())
}

/// Creates a bucket client and returns the names of the options passed to `object_store`.
fn opened(url: &str, line: &str, variables: &str) -> Result<String, String> {
    let lookup = |name: &str| pairs(variables).find(|it| it.0 == name).map(|it| it.1);
    let settings = read(url, line)?;
    connect(&settings, &lookup, &Arc::default())?;
    Ok(options(&settings, &lookup)?.iter().map(|it| it.0).collect::<Vec<_>>().join(" "))
}

#[test]
fn urls_name_a_bucket_and_a_literal_prefix() {
    for (url, shown) in [
        ("s3://b", "s3://b"),
        ("S3://b/", "s3://b"),
        ("gs://my.bucket/a b/%41/", "gs://my.bucket/a b/%41"),
        ("az://c/ü/x", "az://c/ü/x"),
    ] {
        assert_eq!(BucketUrl::parse(url).unwrap().unwrap().to_string(), shown);
    }
    for url in [
        "s3://",
        "s3:///x",
        "s3://..",
        "s3://host:9000/b",
        "s3://id:key@b",
        "s3://b//x",
        "s3://b/x//y",
        "s3://b/x/../y",
        "s3://b/x?region=r",
        "s3://b/x\ny",
    ] {
        assert!(BucketUrl::parse(url).unwrap().is_err(), "{url}");
    }
    assert!(["https://b/x", "s3:b", "dir"].iter().all(|it| BucketUrl::parse(it).is_none()));
}

#[test]
fn wrong_settings_are_named_without_their_values() {
    let with_keys = |line: &str| format!("{S3_KEYS} {line}");
    for (url, line, expected) in [
        ("s3://b", String::new(), "needs credentials"),
        (
            "s3://b",
            "rsm.config.storage.aws.secret.access.key=hush".to_owned(),
            "static credentials need",
        ),
        ("s3://b", with_keys(ENVIRONMENT), "so remove rsm"),
        ("s3://b", with_keys("remote.storage.credentials=hush"), "expected static"),
        ("s3://b", with_keys("remote.storage.regoin=hush"), "did you mean remote.storage.region"),
        ("s3://b", with_keys("remote.storage.region=a/hush"), "region: expected letters"),
        ("s3://b", with_keys("remote.storage.retries=-1"), "retries: expected a number"),
        ("s3://b", with_keys("remote.storage.endpoint=127.0.0.1:1"), "endpoint: expected http"),
        ("s3://b", with_keys("remote.storage.endpoint=http://a:hush@127.0.0.1"), "expected http"),
        ("s3://b", with_keys("rsm.config.storage.s3.endpoint.url=http://127.0.0.1:2"), "differ"),
        ("s3://b", with_keys("rsm.config.storage.aws.access.key.id=hush\u{7}"), "expected ASCII"),
        ("s3://b", with_keys("rsm.config.encryption.enabled=true"), "is not supported"),
        ("s3://b", with_keys("remote.storage.ssl.ca.location=x"), "remote.storage.ssl.truststore"),
        ("s3://b", with_keys("rsm.config.storage.aws.access.key.idhush="), "no = follows"),
        ("s3://b", with_keys("rsm.config.storage.aws.access.key.id='hush'"), "without quotes"),
        ("s3://b", with_keys("rsm.config.storage.aws.access.key.id=${env:X}"), "config.providers"),
        ("s3://b", with_keys("rsm.config.storage.s3.bucket.name=b"), "in the command's URL"),
        ("s3://b", with_keys("hushKEY="), "a line is no setting"),
        ("gs://b", with_keys(""), "does not apply to gs://"),
        (
            "gs://b",
            r#"rsm.config.storage.gcs.credentials.json="hush""#.to_owned(),
            "a valid key from rsm",
        ),
        (
            "gs://b",
            "rsm.config.storage.gcs.credentials.path=/missing".to_owned(),
            "path=/missing: No such",
        ),
        ("az://b", "rsm.config.storage.azure.account.key=hush".to_owned(), "azure.account.name"),
    ] {
        let error = opened(url, &line, "").unwrap_err();
        assert!(error.contains(expected) && !error.contains("hush"), "{line}: {error}");
    }
    assert!(!format!("{:?}", read("s3://b", S3_KEYS)).contains("hush"));
}

#[test]
fn options_that_cannot_take_effect_are_refused() {
    for (line, expected) in [
        ("addressing.style=hush", "expected path or virtual"),
        ("addressing.style=virtual", "needs a host name"),
        ("checksum=md5", "expected sha256 or none"),
        ("delete.mode=hush", "expected batch or single"),
        ("encryption.type=sse-c", "expected AES256"),
        ("encryption.kms.key.id=k", "needs remote.storage.encryption.type"),
        ("timeout.ms=0", "a number from 1"),
        ("credentials.file=f", "is set, so remove"),
        ("proxy.url=http://a:hush@127.0.0.1:1", "a login goes in"),
        ("proxy.url=https://127.0.0.1:1", "expected http://"),
        ("proxy.password=hush", "set both"),
        ("proxy.password=hush remote.storage.proxy.username=a", "no effect without"),
    ] {
        let error = opened("s3://b", &format!("{S3_KEYS} remote.storage.{line}"), "").unwrap_err();
        assert!(error.contains(expected) && !error.contains("hush"), "{line}: {error}");
    }
}

#[test]
fn a_file_without_usable_keys_is_refused_with_its_cause() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = format!("remote.storage.credentials.file={}", file.path().display());
    let variable = format!("GOOGLE_APPLICATION_CREDENTIALS={}", file.path().display());
    for (url, line, content, expected) in [
        ("s3://b", &*line, "", "static credentials need"),
        ("s3://b", &line, "hush.hush", "expected only rsm"),
        ("az://b", &line, S3_KEYS, "expected only rsm.config.storage.azure"),
        ("gs://b", ENVIRONMENT, r#"{"type":"external_account"}"#, "\"external_account\" is not"),
    ] {
        std::fs::write(&file, content).unwrap();
        let error = opened(url, line, &variable).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hush"), "{content}: {error}");
    }
}

#[test]
fn an_azure_instance_takes_only_the_id_of_its_identity_from_the_environment() {
    let line = "remote.storage.credentials=instance rsm.config.storage.azure.account.name=n";
    let found = options(&read("az://b", line).unwrap(), &|_| Some("x".to_owned())).unwrap();
    let expected = ["AZURE_CLIENT_ID", "AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ENDPOINT"];
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.0)), expected);
}

/// Without any credentials, `object_store` would query the cloud's metadata service.
#[test]
fn credentials_come_only_from_where_the_settings_say() {
    let all = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_SESSION_TOKEN=c AWS_REGION=r \
               AWS_ENDPOINT_URL_S3=http://127.0.0.1:2 AWS_SKIP_SIGNATURE=true";
    let keys = "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY";
    assert_eq!(opened("s3://b", S3_KEYS, all), Ok(format!("{keys} AWS_ENDPOINT_URL")));
    let expected = format!("{keys} AWS_SESSION_TOKEN AWS_REGION AWS_ENDPOINT_URL");
    assert_eq!(opened("s3://b", ENVIRONMENT, all), Ok(expected));
    for (url, variables) in [
        ("s3://b", "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY= AWS_ROLE_ARN=r"),
        ("gs://b", all),
        ("az://b", "AZURE_STORAGE_ACCOUNT_NAME=n AZURE_CLIENT_ID=c AZURE_TENANT_ID=t"),
    ] {
        assert!(opened(url, ENVIRONMENT, variables).unwrap_err().contains("it lacks"), "{url}");
    }
    let error = opened("s3://b", ENVIRONMENT, &format!("AWS_SESSION_TOKEN=\n {all}")).unwrap_err();
    assert_eq!(error, "AWS_SESSION_TOKEN: expected ASCII without spaces");
}

#[test]
fn the_library_knows_every_login() {
    let azure = |login: &str| {
        format!("AZURE_STORAGE_ACCOUNT_NAME=n AZURE_AUTHORITY_HOST=http://127.0.0.1:1 {login}")
    };
    let uri = "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1";
    for (url, variables) in [
        (
            "s3://b",
            "AWS_WEB_IDENTITY_TOKEN_FILE=f AWS_ROLE_ARN=r AWS_ROLE_SESSION_NAME=s \
             AWS_ENDPOINT_URL_STS=http://127.0.0.1:1"
                .to_owned(),
        ),
        ("s3://b", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/x AWS_DEFAULT_REGION=r".to_owned()),
        ("s3://b", format!("{uri} AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=f")),
        ("az://b", azure("AZURE_STORAGE_ACCOUNT_KEY=aHVzaA==")),
        ("az://b", azure("AZURE_STORAGE_SAS_TOKEN=sig=x")),
        ("az://b", azure("AZURE_CLIENT_ID=c AZURE_TENANT_ID=t AZURE_CLIENT_SECRET=s")),
        ("az://b", azure("AZURE_CLIENT_ID=c AZURE_TENANT_ID=t AZURE_FEDERATED_TOKEN_FILE=f")),
    ] {
        let names = opened(url, ENVIRONMENT, &variables).unwrap();
        assert!(pairs(&variables).all(|(name, _)| names.contains(&name)), "{variables}: {names}");
    }
}
