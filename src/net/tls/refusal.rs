//! Certificate rejection errors: one sentence that names the certificate, its defect and the remedy.

use std::cell::Cell;
use std::fmt::Display;
use std::sync::Arc;

use tokio_rustls::rustls::{CertificateError, Error, OtherError};
use x509_parser::prelude::{X509Certificate, X509Name};

use super::certificate::name_text;

/// The maximum length of a certificate name in a message. The names are logged, and any client can choose them.
const SHOWN_MAX: usize = 300;

tokio::task_local! {
    /// The message of the certificate rejection in the current handshake. It is kept here because a rustls error can
    /// hold either a custom message or the error kind that selects the TLS alert, but not both.
    static SENTENCE: Cell<Option<String>>;
}

#[derive(Debug, thiserror::Error)]
#[error("{sentence}")]
pub(super) struct Refusal {
    sentence: String,
    /// Selects the TLS alert sent to the peer. If `None`, the alert is `certificate_unknown`.
    kind: Option<CertificateError>,
}

impl Refusal {
    /// Builds the message "the certificate SUBJECT `reason`". `reason` states the defect and then the remedy.
    pub(super) fn of(certificate: &X509Certificate<'_>, reason: impl Display) -> Self {
        let sentence = format!("the certificate {} {reason}", quoted(certificate.subject()));
        Self { sentence, kind: None }
    }

    pub(super) fn with_kind(self, kind: CertificateError) -> Self {
        Self { kind: Some(kind), ..self }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let keep = || SENTENCE.try_with(|it| it.set(Some(refusal.sentence.clone()))).is_ok();
        match refusal.kind.clone() {
            Some(kind) if keep() => kind.into(),
            _ => CertificateError::Other(OtherError(Arc::new(refusal))).into(),
        }
    }
}

/// Runs a handshake, and also returns the certificate rejection message if the rustls error could not carry it.
pub(super) async fn with_sentence<T>(handshake: impl Future<Output = T>) -> (T, Option<String>) {
    SENTENCE.scope(Cell::new(None), async { (handshake.await, SENTENCE.with(Cell::take)) }).await
}

pub(super) fn quoted(name: &X509Name<'_>) -> String {
    format!("\"{}\"", printable(&name_text(name)))
}

pub(super) fn printable(text: &str) -> String {
    let shown = text.chars().take(SHOWN_MAX);
    shown.map(|it| if it.is_control() { '?' } else { it }).collect()
}
