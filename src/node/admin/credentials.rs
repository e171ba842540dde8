//! The `Authorization` header: Basic (RFC 7617) and Bearer (RFC 6750).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::service::logins::LoginToken;

/// The parsed `Authorization` header. It does not implement `Debug`, so that it cannot be logged.
#[derive(PartialEq, Eq)]
pub(super) enum Credentials {
    Basic { user: String, password: String },
    Bearer(String),
}

impl Credentials {
    /// Parses the value of an `Authorization` header. The error message never quotes the header.
    pub(super) fn parse(header: &[u8]) -> Result<Self, &'static str> {
        const EXPECTED: &str = "the Authorization header must be `Basic BASE64` or `Bearer TOKEN`";
        const BASIC: &str = "Basic credentials must be USER:PASSWORD in base64";
        let text = str::from_utf8(header.trim_ascii()).map_err(|_| EXPECTED)?;
        let (scheme, value) = text.split_once(' ').ok_or(EXPECTED)?;
        let value = value.trim_ascii();
        if scheme.eq_ignore_ascii_case("Bearer") && value.bytes().all(|it| it.is_ascii_graphic()) {
            return Ok(Self::Bearer(value.to_owned()));
        }
        if !scheme.eq_ignore_ascii_case("Basic") {
            return Err(EXPECTED);
        }
        let bytes = BASE64_STANDARD.decode(value).map_err(|_| BASIC)?;
        let pair = str::from_utf8(&bytes).map_err(|_| "Basic credentials must be sent as UTF-8")?;
        match pair.split_once(':') {
            // With an empty password, the name is often a token.
            None | Some(("", _) | (_, "")) => Err(BASIC),
            Some((user, password)) => {
                Ok(Self::Basic { user: user.to_owned(), password: password.to_owned() })
            }
        }
    }

    /// The token of a console login, if these credentials have that form.
    pub(super) fn login_token(&self) -> Option<LoginToken> {
        let Self::Bearer(token) = self else { return None };
        LoginToken::parse(token)
    }

    pub(super) fn scheme(&self) -> &'static str {
        match self {
            Self::Basic { .. } => "Basic",
            Self::Bearer(_) => "Bearer",
        }
    }
}

/// Fuzz target: credentials that parse must be unchanged after they are encoded and parsed again.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(data: &[u8]) {
    let Ok(parsed) = Credentials::parse(data) else { return };
    let value = match &parsed {
        Credentials::Basic { user, password } => {
            BASE64_STANDARD.encode(format!("{user}:{password}"))
        }
        Credentials::Bearer(token) => token.clone(),
    };
    let written = format!("{} {value}", parsed.scheme());
    assert!(Credentials::parse(written.as_bytes()) == Ok(parsed));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_parsed() {
        let basic = |user: &str, password: &str| Credentials::Basic {
            user: user.into(),
            password: password.into(),
        };
        for (header, expected) in [
            ("Basic YTpiOmM=", basic("a", "b:c")),
            ("bASIC   YTrDvA== ", basic("a", "ü")),
            ("bearer a.b.c", Credentials::Bearer("a.b.c".into())),
        ] {
            assert!(Credentials::parse(header.as_bytes()) == Ok(expected), "{header}");
            (0..=header.len()).for_each(|end| fuzz(&header.as_bytes()[..end]));
        }
        for header in
            ["", "Bearer ", "Bearer a b", "Basic a:b", "Basic YQ==", "Basic YTo=", "Digest a"]
        {
            assert!(Credentials::parse(header.as_bytes()).is_err(), "{header}");
        }
        // `a:ü` in Latin-1.
        assert!(Credentials::parse(b"Basic YTr8").is_err_and(|it| it.contains("UTF-8")));
    }
}
