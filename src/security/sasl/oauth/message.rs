//! The client's first OAUTHBEARER message (RFC 7628, section 3.1).

/// The byte that ends each key-value pair. Sent alone, it acknowledges the server's error.
pub(super) const SEPARATOR: &str = "\x01";

/// The client's first OAUTHBEARER message. The type does not implement `Debug`, because it holds a
/// token.
#[derive(PartialEq, Eq)]
pub(super) struct FirstMessage<'a> {
    pub(super) authorization_id: Option<String>,
    pub(super) token: &'a str,
    pub(super) extensions: Vec<(&'a str, &'a str)>,
}

impl<'a> FirstMessage<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut parts = str::from_utf8(bytes).ok()?.strip_suffix("\x01\x01")?.split(SEPARATOR);
        let authorization_id = match parts.next()?.strip_prefix("n,")?.strip_suffix(',')? {
            "" | "a=" => None,
            field => Some(unescape(field.strip_prefix("a=")?)?),
        };
        let (mut token, mut extensions) = (None, Vec::new());
        for pair in parts {
            match pair.split_once('=')? {
                ("auth", value) if token.is_none() => token = Some(bearer(value)?),
                (name, value) if is_extension(name, value) => extensions.push((name, value)),
                _ => return None,
            }
        }
        Some(Self { authorization_id, token: token?, extensions })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let field = |id: &str| format!("a={}", id.replace('=', "=3D").replace(',', "=2C"));
        let id = self.authorization_id.as_deref().map(field).unwrap_or_default();
        let mut text = format!("n,{id},{SEPARATOR}auth=Bearer {}{SEPARATOR}", self.token);
        for &(name, value) in &self.extensions {
            text.extend([name, "=", value, SEPARATOR]);
        }
        (text + SEPARATOR).into_bytes()
    }
}

fn bearer(value: &str) -> Option<&str> {
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    (scheme.eq_ignore_ascii_case("bearer") && is_token(token)).then_some(token)
}

/// Returns true if `token` has the bearer token syntax of RFC 6750, section 2.1.
pub(super) fn is_token(token: &str) -> bool {
    let token = token.trim_end_matches('=');
    !token.is_empty()
        && token.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._~+/".contains(&it))
}

pub(super) fn is_extension(name: &str, value: &str) -> bool {
    !["", "auth"].contains(&name)
        && name.bytes().all(|byte| byte.is_ascii_alphabetic())
        && value.bytes().all(|byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte))
}

fn unescape(name: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.starts_with("2C") || rest.starts_with("3D");
    let is_valid = !name.contains([',', '\0']) && name.split('=').skip(1).all(is_escape);
    is_valid.then(|| name.replace("=2C", ",").replace("=3D", "="))
}

#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    if let Some(message) = FirstMessage::parse(data) {
        assert!(FirstMessage::parse(&message.encode()).as_ref() == Some(&message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_a_token_an_authorization_id_and_extensions() {
        let bytes = b"n,a=x=2Cy=3D2C,\x01host=h\x01auth=bearer  a.b-c=\x01trace=a=b c\x01\x01";
        let message = FirstMessage::parse(bytes).unwrap();
        assert_eq!(message.authorization_id.as_deref(), Some("x,y=2C"));
        assert_eq!(message.token, "a.b-c=");
        assert_eq!(message.extensions, [("host", "h"), ("trace", "a=b c")]);
        fuzz(bytes);
    }

    #[test]
    fn malformed_messages_are_refused() {
        for text in [
            "",
            "n,,||",
            "n,,|auth=Bearer t|",
            "n,,|auth=Bearer ||",
            "n,,|auth=Basic t||",
            "n,,|auth=Bearer t|auth=Bearer u||",
            "n,,|auth=Bearer t|a1=b||",
            "n,a=x=y,|auth=Bearer t||",
            "p=tls-unique,,|auth=Bearer t||",
        ] {
            assert!(
                FirstMessage::parse(text.replace('|', SEPARATOR).as_bytes()).is_none(),
                "{text}"
            );
        }
    }
}
