//! Why a certificate is refused: one sentence with the certificate, the property and the remedy.

use std::cell::Cell;
use std::fmt::Display;
use std::sync::Arc;

use tokio_rustls::rustls::{CertificateError, Error, OtherError};
use x509_parser::prelude::{X509Certificate, X509Name};

use super::certificate::name_text;

/// Anyone who can connect chooses the names that are logged.
const SHOWN_MAX: usize = 300;

tokio::task_local! {
    /// A rustls error holds either our sentence or a kind that selects the alert. In a handshake, the sentence goes here.
    static SENTENCE: Cell<Option<String>>;
}

#[derive(Debug, thiserror::Error)]
#[error("{sentence}")]
pub(super) struct Refusal {
    sentence: String,
    /// Selects the alert for the other side. Without one, it is `certificate_unknown`.
    kind: Option<CertificateError>,
}

impl Refusal {
    /// `reason` continues the sentence: "has this property; do that".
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

/// Runs a handshake. Also returns the sentence of a refusal that its error does not hold.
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
