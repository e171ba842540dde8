//! Reads names and dates from X.509 certificates.

use tokio_rustls::rustls::{CertificateError, Error};
use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate};

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

pub(super) fn alternative_names<'a>(certificate: &'a X509Certificate<'a>) -> &'a [GeneralName<'a>] {
    match certificate.subject_alternative_name() {
        Ok(Some(extension)) => &extension.value.general_names,
        _ => &[],
    }
}

/// The subject in the form of RFC 2253, as Java's `X500Principal.getName` writes it. Kafka's principals are this text.
pub(super) fn distinguished_name(certificate: &X509Certificate<'_>) -> String {
    let parts = certificate.subject().iter();
    let mut parts: Vec<_> =
        parts.map(|it| it.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = match oid.as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        other => other,
    };
    let value = attribute.attr_value();
    let text = match value.tag() {
        Tag::TeletexString => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => Some(encoding_rs::UTF_16BE.decode(value.data).0.into_owned()),
        _ => attribute.as_str().ok().map(str::to_owned),
    };
    match text {
        Some(text) if keyword != oid => format!("{keyword}={}", escape(&text)),
        _ => {
            let der = value.to_der_vec().unwrap_or_default();
            der.iter().fold(format!("{keyword}=#"), |text, byte| text + &format!("{byte:02x}"))
        }
    }
}

fn escape(text: &str) -> String {
    let inner = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped.replace('\0', "\\00")
}
