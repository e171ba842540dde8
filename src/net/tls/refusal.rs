//! Why a certificate is refused: one sentence with the certificate, the property and the remedy.

use std::fmt::Display;
use std::sync::Arc;

use tokio_rustls::rustls::{CertificateError, Error, OtherError};
use x509_parser::prelude::{X509Certificate, X509Name};

use super::certificate::name_text;

/// Anyone who can connect chooses the names that are logged.
const SHOWN_MAX: usize = 300;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(String);

impl Refusal {
    /// `reason` continues the sentence: "has this property; do that".
    pub(super) fn of(certificate: &X509Certificate<'_>, reason: impl Display) -> Self {
        Self(format!("the certificate {} {reason}", quoted(certificate.subject())))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

pub(super) fn quoted(name: &X509Name<'_>) -> String {
    format!("\"{}\"", printable(&name_text(name)))
}

pub(super) fn printable(text: &str) -> String {
    let shown = text.chars().take(SHOWN_MAX);
    shown.map(|it| if it.is_control() { '?' } else { it }).collect()
}
