//! Parses the four SCRAM messages. Each parser returns `None` for a malformed message.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The maximum size of a SCRAM message, which bounds the memory that an exchange holds until it
/// ends.
const SIZE_MAX: usize = 8 << 10;

/// The header `n,,` in Base64: no channel binding and no authorization id.
pub(super) const NO_BINDING: &str = "biws";

pub(super) struct ClientFirst<'a> {
    pub(super) header: &'a str,
    /// The client-first message without its GS2 header (`client-first-message-bare` in RFC 5802).
    pub(super) bare: &'a str,
    pub(super) authorization_id: Option<String>,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    pub(super) is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = text(message)?;
        let (acts_as, bare) = text.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
        let mut fields = bare.split(',');
        Some(Self {
            header: &text[..text.len() - bare.len()],
            bare,
            authorization_id: match acts_as {
                "" => None,
                _ => Some(unescape(acts_as.strip_prefix("a=")?)?),
            },
            user: unescape(field(&mut fields, "n=")?)?,
            nonce: field(&mut fields, "r=")
                .filter(|it| it.bytes().all(|c| c.is_ascii_graphic()))?,
            is_token: fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")),
        })
    }
}

pub(super) struct ServerFirst<'a> {
    pub(super) text: &'a str,
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = text(message)?;
        let mut fields = text.split(',');
        Some(Self {
            text,
            nonce: field(&mut fields, "r=")?,
            salt: STANDARD.decode(field(&mut fields, "s=")?).ok()?,
            iterations: field(&mut fields, "i=")?.parse().ok()?,
        })
    }
}

pub(super) struct ClientFinal<'a> {
    pub(super) without_proof: &'a str,
    pub(super) binding: &'a str,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let (without_proof, proof) = text(message)?.rsplit_once(",p=")?;
        let mut fields = without_proof.split(',');
        Some(Self {
            without_proof,
            binding: field(&mut fields, "c=")?,
            nonce: field(&mut fields, "r=")?,
            proof: STANDARD.decode(proof).ok()?,
        })
    }
}

/// Parses the server's final message and returns the server signature.
pub(super) fn parse_server_final(message: &[u8]) -> Option<Vec<u8>> {
    STANDARD.decode(field(&mut text(message)?.split(','), "v=")?).ok()
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Option<String> {
    Some(escaped.replace("=2C", ",").replace("=3D", "=")).filter(|name| escape(name) == escaped)
}

fn text(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|text| text.len() <= SIZE_MAX && !text.contains('\0'))
}

fn field<'a>(fields: &mut impl Iterator<Item = &'a str>, prefix: &str) -> Option<&'a str> {
    fields.next()?.strip_prefix(prefix).filter(|value| !value.is_empty())
}

/// Fuzz target: checks that the fields of any message that parses reproduce the start of its text.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let starts_with = |text: String| assert!(data.starts_with(text.as_bytes()));
    if let Some(first) = ClientFirst::parse(data) {
        starts_with(format!("{}n={},r={}", first.header, escape(&first.user), first.nonce));
    }
    if let Some(first) = ServerFirst::parse(data) {
        starts_with(format!("r={},s={},i=", first.nonce, STANDARD.encode(first.salt)));
    }
    if let Some(last) = ClientFinal::parse(data) {
        starts_with(format!("{},p={}", last.without_proof, STANDARD.encode(last.proof)));
    }
    if let Some(signature) = parse_server_final(data) {
        starts_with(format!("v={}", STANDARD.encode(signature)));
    }
    let name = String::from_utf8_lossy(data);
    assert_eq!(unescape(&escape(&name)).as_deref(), Some(&*name));
}
