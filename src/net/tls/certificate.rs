//! Reads names and dates from X.509 certificates.

use std::net::IpAddr;

use tokio_rustls::rustls::{CertificateError, Error};
use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, X509Name};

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

/// Returns the last, most specific common name (CN) of the certificate's subject.
pub(super) fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    text(certificate.subject().iter_common_name().last()?)
}

pub(super) fn describe_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(host) => format!("the DNS name {host}"),
        GeneralName::RFC822Name(address) => format!("the email address {address}"),
        GeneralName::URI(uri) => format!("the URI {uri}"),
        GeneralName::DirectoryName(name) => format!("the name {}", name_text(name)),
        GeneralName::OtherName(kind, _) => format!("a name of the type {}", kind.to_id_string()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.map_or("a malformed address".to_owned(), |it| format!("the address {it}"))
        }
        _ => "a name of an unsupported type".to_owned(),
    }
}

/// A distinguished name, normalised for comparison: string types, case and repeated spaces are
/// ignored (RFC 5280, section 7.1).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Name(Vec<Vec<[Vec<u8>; 2]>>);

impl Name {
    pub(super) fn of(name: &X509Name<'_>) -> Self {
        let pair = |it: &AttributeTypeAndValue<'_>| {
            let words = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
            let folded = text(it).map(|text| words(text).to_lowercase().into_bytes());
            [it.attr_type().as_bytes().to_vec(), folded.unwrap_or_else(|| it.as_slice().to_vec())]
        };
        let mut parts: Vec<Vec<_>> = name.iter().map(|it| it.iter().map(pair).collect()).collect();
        parts.iter_mut().for_each(|part| part.sort());
        Self(parts)
    }

    pub(super) fn starts_with(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

/// Returns the subject in RFC 2253 form, as Java's `X500Principal.getName` writes it. Kafka derives
/// principals from this text.
pub(super) fn distinguished_name(certificate: &X509Certificate<'_>) -> String {
    name_text(certificate.subject())
}

pub(super) fn name_text(name: &X509Name<'_>) -> String {
    let parts = name.iter();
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
    match text(attribute) {
        Some(text) if keyword != oid => format!("{keyword}={}", escape(&text)),
        _ => {
            let der = attribute.attr_value().to_der_vec().unwrap_or_default();
            der.iter().fold(format!("{keyword}=#"), |text, byte| text + &format!("{byte:02x}"))
        }
    }
}

fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::TeletexString => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => Some(encoding_rs::UTF_16BE.decode(value.data).0.into_owned()),
        _ => attribute.as_str().ok().map(str::to_owned),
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
