//! Describes TLS errors in terms of the settings that fix them.

use std::io;

use tokio_rustls::rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};

use super::settings::{CIPHER_SUITES, ENABLED_PROTOCOLS, IDENTIFICATION, KEYSTORE_LOCATION};

/// Errors of the socket pass unchanged.
pub(super) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => io::Error::new(error.kind(), format!("TLS: {}", describe(inner))),
        None => error,
    }
}

pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => describe_certificate(error),
        Error::NoCertificatesPresented => {
            "the client sent no certificate, and ssl.client.auth=required".to_owned()
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not use TLS; check the port and security.protocol".to_owned()
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            format!("the listener requires a client certificate; set {KEYSTORE_LOCATION}")
        }
        Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::UnsupportedCertificate
            | Alert::DecryptError),
        ) => format!("the other side refused our certificate ({alert:?}); its log says why"),
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            format!("{error}; compare {ENABLED_PROTOCOLS} and {CIPHER_SUITES} on both sides")
        }
        other => other.to_string(),
    }
}

fn describe_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the certificate is not signed by a CA in the trust store".to_owned()
        }
        CertificateError::Expired => "the certificate has expired".to_owned(),
        CertificateError::NotValidYet => "the certificate is not valid yet".to_owned(),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("host name verification failed ({IDENTIFICATION}): {error}")
        }
        other => format!("invalid certificate: {other}"),
    }
}
