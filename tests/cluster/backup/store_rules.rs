//! Tests backups to object stores that require checksums or encryption, lie behind proxies, or have
//! slow connections.

use std::fs;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

use super::bucket::{AT, SECRET, Stage};
use crate::fake_bucket::{FakeBucket, Fault, write_keys};

const CREATE: &str = "backup create s3://b/prod --bucket-config s3 --full --keep 1";
const DENIED: Fault = Fault::Refuse(403, "AccessDenied");

/// Formats space-separated settings as lines of a properties file, adding the prefix
/// `remote.storage.` to each.
fn lines(settings: &str) -> String {
    settings.split(' ').fold(String::new(), |text, it| text + "remote.storage." + it + "\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_have_the_checksum_that_object_lock_needs() {
    const HEADER: &str = "x-amz-checksum-sha256";
    let stage = Stage::new(0).await;
    stage.bucket.script(|it| {
        let is_wrong = it.header(HEADER) != STANDARD.encode(digest(&SHA256, &it.body));
        (it.method == "PUT" && is_wrong).then_some(Fault::Refuse(400, "InvalidRequest"))
    });
    stage.run(CREATE, 0, "");
    stage.bucket.script(|it| (!it.header(HEADER).is_empty()).then_some(Fault::Refuse(501, "")));
    stage.run(CREATE, 1, "try remote.storage.checksum=none");
    stage.configure("s3", &lines("checksum=none"));
    stage.run(CREATE, 1, "set remote.storage.delete.mode=single");
    stage.configure("s3", &lines("checksum=none delete.mode=single"));
    stage.run(CREATE, 0, "");
    stage.assert_tidy(AT);
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_ask_for_the_encryption_that_a_policy_requires() {
    let stage = Stage::new(0).await;
    stage.bucket.script(|it| {
        let asked = ["", "-aws-kms-key-id"]
            .map(|end| it.header(&format!("x-amz-server-side-encryption{end}")));
        ((asked == ["aws:kms", "alias/k"]) != (it.method == "PUT")).then_some(DENIED)
    });
    stage.run(CREATE, 1, "may require remote.storage.encryption.type");
    stage.configure("s3", &lines("encryption.type=aws:kms encryption.kms.key.id=alias/k"));
    stage.run(CREATE, 0, "");
    stage.assert_restores(AT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_that_is_not_found_is_a_wrong_address_and_no_missing_object() {
    let stage = Stage::new(0).await;
    stage.run(CREATE, 0, "");
    stage.bucket.script(|it| it.key.is_empty().then_some(Fault::Refuse(404, "NoSuchKey")));
    for command in [CREATE, &format!("backup verify {AT}"), &format!("backup list {AT}")] {
        stage.run(command, 1, "404 Not Found (NoSuchKey); check the URL");
    }
}

/// The mock bucket also acts as the proxy, so the bucket's host name is never resolved.
#[tokio::test(flavor = "multi_thread")]
async fn a_configured_proxy_leads_to_a_store_with_virtual_hosts() {
    let stage = Stage::new(0).await;
    let proxy = &stage.bucket.endpoint;
    stage.bucket.script(|it| it.is_proxied.then_some(DENIED));
    let variables = format!(
        "export http_proxy={proxy} HTTP_PROXY={proxy} ALL_PROXY={proxy} no_proxy= NO_PROXY="
    );
    assert_eq!(stage.site.after(&variables, &stage.source, CREATE), (Some(0), String::new()));

    stage.bucket.script(|it| match it.header("proxy-authorization") {
        "Basic YTpi" if it.is_proxied && it.header("host").starts_with("b.localhost:") => None,
        "Basic YTpi" => Some(Fault::Refuse(403, "SecondLevelDomainForbidden")),
        _ => Some(Fault::Refuse(407, "")),
    });
    let mut settings = format!("endpoint={}", proxy.replace("127.0.0.1", "localhost"));
    for (more, code, expected) in [
        (&*format!("proxy.url={proxy}"), 1, "check remote.storage.proxy.username"),
        ("proxy.username=a proxy.password=b", 1, "set remote.storage.addressing.style=virtual"),
        ("addressing.style=virtual", 0, r#""removed_generations":[1]"#),
    ] {
        settings = format!("{settings} {more}");
        stage.configure("s3", &lines(&settings));
        stage.run(CREATE, code, expected);
    }
    stage.assert_tidy(AT);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_serves_gcs_and_azure_too() {
    let stage = Stage::new(0).await;
    stage.bucket.script(|it| Some(Fault::Refuse(400, if it.is_proxied { "Proxied" } else { "" })));
    let settings = lines(&format!("endpoint={0} proxy.url={0}", stage.bucket.endpoint));
    let account =
        r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
    for (scheme, keys) in [
        ("gs", &*format!("gcs.credentials.json={account}")),
        ("az", "azure.sas.token=sig=x\nrsm.config.storage.azure.account.name=n"),
    ] {
        fs::write(stage.site.path(scheme), format!("{settings}rsm.config.storage.{keys}")).unwrap();
        stage.run(&CREATE.replace("s3", scheme), 1, "(Proxied); check the URL");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_upload_without_progress_times_out() {
    let stage = Stage::new(0).await;
    stage.configure("s3", &lines("timeout.ms=1500 retries=1"));
    stage
        .bucket
        .script(|it| (it.method == "PUT" && it.key.contains("/data/")).then_some(Fault::Hold));
    stage.run(CREATE, 1, "does not answer within remote.storage.timeout.ms");
    stage.bucket.script(|_| None);
    stage.source.write("t", &["x".repeat(900_000).as_str(); 20]).await;
    // Nine seconds in all, which is more than the longest silence that an upload may have.
    stage.bucket.state().pause_per_100_kb = Duration::from_millis(50);
    stage.run(CREATE, 0, "");
}

/// Each refusal is injected only once, so the command would succeed if it wrongly retried.
#[tokio::test(flavor = "multi_thread")]
async fn a_lasting_refusal_is_reported_at_once_with_its_cause() {
    let stage = Stage::new(1).await;
    let echo =
        "<Error><Code>X</Code><Message>made-up-id\u{1b}is &quot;off&quot;\nId: 1</Message></Error>";
    for (fault, expected) in [
        (
            Fault::Refuse(400, "KMS.DisabledException"),
            "(KMS.DisabledException); check that the KMS key",
        ),
        (Fault::Refuse(403, "RetentionPolicyNotMet"), "forbids replacing or deleting"),
        (Fault::Refuse(409, "BlobImmutableDueToPolicy"), "forbids replacing or deleting"),
        (Fault::Refuse(403, "InvalidObjectState"), "the object is archived"),
        (Fault::Refuse(409, "BlobArchived"), "the object is archived"),
        (Fault::Refuse(400, "ExpiredToken"), "renew rsm.config.storage.aws"),
        (Fault::Answer(403, echo), r#"it says "[hidden] is "off"""#),
    ] {
        let mut fault = Some(fault);
        stage.bucket.script(move |_| fault.take());
        stage.run(CREATE, 1, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_services_are_behind_the_proxy_unless_they_serve_this_machine() {
    let (stage, service) = (Stage::new(0).await, FakeBucket::start());
    let (proxy, direct) = (&stage.bucket.endpoint, &service.endpoint);
    let settings = format!("endpoint={proxy} proxy.url={proxy} credentials=environment retries=0");
    fs::write(stage.site.path("s3"), lines(&settings)).unwrap();
    fs::write(stage.site.path("token"), SECRET).unwrap();
    let run = |line: &str, variables: String| {
        let others = "AWS_ACCESS_KEY_ID AWS_ROLE_ARN AWS_CONTAINER_CREDENTIALS_RELATIVE_URI \
                      AZURE_STORAGE_ACCOUNT_KEY AZURE_STORAGE_SAS_TOKEN";
        stage.site.after(&format!("unset {others}; export {variables}"), &stage.source, line)
    };
    let keys = r#"{"AccessKeyId":"made-up-id","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#;
    service.script(move |_| Some(Fault::Answer(200, keys)));
    let pod = format!(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI={direct} AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token"
    );
    assert_eq!(run(CREATE, pod), (Some(0), String::new()));

    let refusal = r#"{"error":"invalid_client","error_description":"made-up-secret has expired"}"#;
    stage.bucket.script(move |_| Some(Fault::Answer(400, refusal)));
    let of_aws =
        format!("AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=r AWS_ENDPOINT_URL_STS={direct}");
    let of_azure = format!(
        "AZURE_STORAGE_ACCOUNT_NAME=n AZURE_CLIENT_ID=c AZURE_TENANT_ID=t \
         AZURE_FEDERATED_TOKEN_FILE=token AZURE_AUTHORITY_HOST={direct}"
    );
    let expected = format!(
        "the token service {} answers 400 Bad Request (invalid_client); check the credentials in \
         the environment; it says \"[hidden] has expired\"",
        direct.trim_start_matches("http://")
    );
    for (code, said) in [run(CREATE, of_aws), run(&CREATE.replace("s3:", "az:"), of_azure)] {
        assert!(code == Some(1) && said.contains(&expected), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_outlasts_its_token() {
    let stage = Stage::new(0).await;
    let settings = format!("endpoint={} credentials.file=keys retries=0", stage.bucket.endpoint);
    fs::write(stage.site.path("s3"), lines(&settings)).unwrap();
    let (path, mut token) = (stage.site.path("keys"), "first");
    write_keys(&path, token);
    stage.bucket.script(move |it| {
        if it.key.contains("/data/") && token == "first" {
            token = "second";
            write_keys(&path, token);
        }
        (it.header("x-amz-security-token") != token).then_some(Fault::Refuse(400, "ExpiredToken"))
    });
    stage.run(CREATE, 0, "");
    stage.assert_tidy(AT);
}
