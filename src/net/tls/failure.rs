//! Describes TLS errors in terms of the settings that fix them.

use std::io;

use tokio_rustls::rustls::{
    AlertDescription as Alert, CertificateError, Error, InvalidMessage, PeerIncompatible,
    PeerMisbehaved,
};

use super::settings::{CIPHER_SUITES, ENABLED_PROTOCOLS, KEYSTORE_LOCATION};

const OUR_KEY: &str = "the other side accepts no signature that our certificate's key can make; \
                       enable TLS 1.3 on both sides, or use an RSA or P-256 key";

/// Replaces a rustls error with a message that names the remedy. Socket errors are returned
/// unchanged.
pub(super) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => io::Error::new(error.kind(), format!("TLS: {}", describe(inner))),
        None => error,
    }
}

pub(super) fn explain_handshake(error: io::Error, refusal: Option<String>) -> io::Error {
    match refusal {
        Some(sentence) => io::Error::new(error.kind(), format!("TLS: {sentence}")),
        None => explain(error),
    }
}

pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => describe_certificate(error),
        Error::NoCertificatesPresented => {
            "the client sent no certificate, and ssl.client.auth=required; \
             give it one with a supported key, from a CA in the trust store"
                .to_owned()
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
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => OUR_KEY.to_owned(),
        Error::General(text) if text == "incompatible signing key" => OUR_KEY.to_owned(),
        Error::PeerMisbehaved(PeerMisbehaved::SignedKxWithWrongAlgorithm) => {
            "the server's certificate has a key, such as RSA-PSS, that does not fit the TLS 1.2 \
             suite; enable TLS 1.3 on both sides, or give it a plain RSA key"
                .to_owned()
        }
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            format!("{error}; compare {ENABLED_PROTOCOLS} and {CIPHER_SUITES} on both sides")
        }
        other => other.to_string(),
    }
}

fn describe_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::Other(refusal) => refusal.to_string(),
        _ => "a certificate of the other side is not valid X.509; have it issued again".to_owned(),
    }
}
