//! Explains an error response of a store or a token service: its cause, the remedy, and whether a retry can help.
//!
//! Invariant: only the error code and message of the response body are shown, with the request's
//! credentials redacted.

use bytes::Bytes;
use hyper::{Method, Request, Response};
use serde_json::Value;

use super::settings::{ADDRESSING, CHECKSUM, DELETE_MODE, ENCRYPTION, ENDPOINT, KMS_KEY, REGION};

const SHOWN_MAX: usize = 400;
const SECRET_HEADERS: [&str; 5] = [
    "authorization",
    "proxy-authorization",
    "x-amz-security-token",
    "x-aws-ec2-metadata-token",
    "x-identity-header",
];
const SECRET_FIELDS: [&str; 5] =
    ["sig", "WebIdentityToken", "client_secret", "client_assertion", "refresh_token"];

/// Error codes that are not retriable and that no setting fixes, each with the advice to show.
const REMEDIES: [(&[&str], &str); 4] = [
    (&["NoSuchBucket", "ContainerNotFound"], "create the bucket, or correct the URL"),
    (&["RequestTimeTooSkewed"], "correct the clock of this machine"),
    (
        &["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"],
        "the object is archived; restore it, and remove the rule that archives objects",
    ),
    (
        &[
            "RetentionPolicyNotMet",
            "ObjectUnderActiveHold",
            "BlobImmutableDueToPolicy",
            "BlobImmutableDueToLegalHold",
            "ObjectLockedByBucketPolicy",
            "FileImmutable",
        ],
        "the bucket forbids replacing or deleting objects; use one that protects old versions instead",
    ),
];

pub(super) struct Refusal<'a> {
    request: &'a Request<Bytes>,
    response: &'a Response<Bytes>,
    code: String,
    message: String,
}

impl<'a> Refusal<'a> {
    pub(super) fn of(request: &'a Request<Bytes>, response: &'a Response<Bytes>) -> Self {
        let body = String::from_utf8_lossy(response.body());
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        let find = |elements: &[&str], pointers: &[&str]| {
            let of_json = || pointers.iter().find_map(|it| json.pointer(it)?.as_str());
            let of_xml = elements.iter().find_map(|name| element(&body, name));
            of_xml.or_else(|| of_json().map(str::to_owned)).unwrap_or_default()
        };
        let mut code = find(&["Code"], &["/error", "/error/status", "/code", "/Code"]);
        if code.len() > 64
            || !code.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        {
            code.clear();
        }
        let message = find(
            &["Details", "Message"],
            &["/error_description", "/error/message", "/message", "/Message"],
        );
        let message =
            secrets(request).iter().fold(message, |text, it| text.replace(it, "[hidden]"));
        // Azure adds lines with the request's id and time.
        let message = printable(message.trim().lines().next().unwrap_or_default());
        Self { request, response, code, message }
    }

    /// Returns true only for a 404 with the store's own error code, so that an unrelated server's 404 page cannot
    /// make an object count as lost. A listing gets that code when the store takes the bucket's name for a key.
    pub(super) fn is_missing_object(&self) -> bool {
        let query = self.request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|it| it == "list-type=2" || it == "comp=list");
        !is_listing
            && self.response.status() == 404
            && ["NoSuchKey", "BlobNotFound"].contains(&self.code.as_str())
    }

    pub(super) fn is_passing(&self) -> bool {
        let by_status = matches!(self.response.status().as_u16(), 408 | 409 | 429 | 500 | 502..);
        let by_code = ["RequestTimeout", "BadDigest", "IDPCommunicationError"]
            .contains(&self.code.as_str())
            || self.code.contains("Throttling");
        (by_status || by_code) && self.known_remedy().is_none()
    }

    /// Describes the error and its remedy, as the rest of a sentence whose subject is the server. `credentials` names
    /// the source of the credentials.
    pub(super) fn describe(&self, credentials: &str, is_token_service: bool) -> String {
        let remedy = match self.known_remedy() {
            Some(remedy) => remedy.to_owned(),
            None if self.is_passing() => "try again later".to_owned(),
            None if is_token_service => format!("check {credentials}"),
            None => self.remedy_in_settings(credentials),
        };
        let Self { code, message, .. } = self;
        let code = if code.is_empty() { String::new() } else { format!(" ({code})") };
        let message =
            if message.is_empty() { String::new() } else { format!("; it says \"{message}\"") };
        format!("answers {}{code}; {remedy}{message}", self.response.status())
    }

    fn known_remedy(&self) -> Option<&'static str> {
        let has_code = |codes: &[&str]| codes.iter().any(|it| it.eq_ignore_ascii_case(&self.code));
        REMEDIES.iter().find(|it| has_code(it.0)).map(|it| it.1)
    }

    fn remedy_in_settings(&self, credentials: &str) -> String {
        let text = format!("{} {}", self.code, self.message).to_ascii_lowercase();
        let mentions = |words: &[&str]| words.iter().any(|it| text.contains(it));
        let has = |header: &str| self.request.headers().contains_key(header);
        let is_s3_upload = self.request.method() == Method::PUT && has("x-amz-date");
        let access = format!("check {credentials}, and the permissions on the bucket");
        match (self.response.status().as_u16(), self.code.as_str()) {
            (301 | 307, _)
            | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                let header = self.response.headers().get("x-amz-bucket-region");
                match header.and_then(|it| it.to_str().ok()) {
                    Some(region) => format!("set {REGION}={region:.40}"),
                    None => format!("check {REGION} and {ENDPOINT}"),
                }
            }
            (_, "ExpiredToken" | "TokenRefreshRequired") => format!("renew {credentials}"),
            _ if mentions(&["domainforbidden", "virtual host", "virtual-host"]) => {
                format!("set {ADDRESSING}=virtual")
            }
            _ if mentions(&["kms.", "kms:", "kms key"]) => {
                format!(
                    "check that the KMS key, the bucket's or {KMS_KEY}, is enabled and may be used"
                )
            }
            (403, "AccessDenied") if is_s3_upload => {
                format!("{access}, whose policy may require {ENCRYPTION}")
            }
            (401 | 403, _) | (_, "InvalidToken") => access,
            _ if self.request.uri().query() == Some("delete") => {
                format!("if the store lacks DeleteObjects, set {DELETE_MODE}=single")
            }
            _ if is_s3_upload && mentions(&["encryption"]) => format!("check {ENCRYPTION}"),
            (status, _)
                if is_s3_upload && (status == 501 || mentions(&["checksum", "content-md5"])) =>
            {
                let other = if has("x-amz-checksum-sha256") { "none" } else { "sha256" };
                format!("try {CHECKSUM}={other}")
            }
            _ => format!("check the URL and {ENDPOINT}"),
        }
    }
}

/// Sanitises text from a server for display: truncates it and replaces unprintable characters, including line breaks.
pub(super) fn printable(text: &str) -> String {
    let is_plain = |it: char| it.is_ascii_graphic() || it.is_alphanumeric();
    text.chars().take(SHOWN_MAX).map(|it| if is_plain(it) { it } else { ' ' }).collect()
}

fn element(xml: &str, name: &str) -> Option<String> {
    const ENTITIES: [(&str, &str); 6] = [
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    let text = xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0;
    Some(ENTITIES.iter().fold(text.to_owned(), |text, (entity, plain)| text.replace(entity, plain)))
}

/// Returns the key ids, signatures and tokens in `request`, which must be redacted from error messages.
fn secrets(request: &Request<Bytes>) -> Vec<String> {
    let headers = SECRET_HEADERS.iter().filter_map(|it| request.headers().get(*it)?.to_str().ok());
    let mut secrets = Vec::new();
    for header in headers {
        let key_id = header.split_once("Credential=").and_then(|it| it.1.split('/').next());
        let proof = header.rsplit([' ', ':']).next().map(|it| it.trim_start_matches("Signature="));
        secrets.extend(key_id.into_iter().chain(proof).map(str::to_owned));
    }
    let form = (request.method() == Method::POST).then(|| std::str::from_utf8(request.body()).ok());
    for field in
        request.uri().query().into_iter().chain(form.flatten()).flat_map(|it| it.split('&'))
    {
        if let Some((_, escaped)) = field.split_once('=').filter(|it| SECRET_FIELDS.contains(&it.0))
        {
            secrets.push(escaped.to_owned());
            secrets
                .extend(form_urlencoded::parse(field.as_bytes()).map(|it| it.1.trim().to_owned()));
        }
    }
    secrets.retain(|it| !it.is_empty());
    secrets
}
