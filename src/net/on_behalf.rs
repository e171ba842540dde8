//! The preamble with which a node identifies the HTTP caller on whose behalf it opens a client connection.
//!
//! The preamble follows the TLS handshake and precedes the Kafka or native protocol: [`OnBehalf::MAGIC`], a 32-bit
//! length, and the text `ADDRESS User:NAME`. It is not trusted until the connection has authenticated as a node. It is
//! sent from format level 3. From level 6, `ADDRESS Backup` identifies the node's own scheduled backup.

use std::io;
use std::net::IpAddr;

use tokio::io::{AsyncRead, AsyncReadExt};

const SIZE_MAX: u32 = 16 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnBehalf {
    /// The caller's user name, without the `User:` prefix. `None` for a scheduled backup.
    pub user: Option<String>,
    pub address: IpAddr,
}

impl OnBehalf {
    /// The first bytes of the preamble. Read as a Kafka request length they are negative, so no
    /// valid request starts with them.
    pub const MAGIC: [u8; 4] = *b"\xffFWD";

    pub(super) fn encode(&self) -> Vec<u8> {
        let text = match &self.user {
            Some(user) => format!("{} User:{user}", self.address),
            None => format!("{} Backup", self.address),
        };
        let size = u32::try_from(text.len()).unwrap_or(u32::MAX);
        [&Self::MAGIC, &size.to_be_bytes(), text.as_bytes()].concat()
    }

    /// Reads the rest of the preamble after the magic bytes.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid caller preamble");
        let size = Some(stream.read_u32().await?).filter(|size| *size <= SIZE_MAX);
        let mut text = vec![0; size.ok_or_else(invalid)? as usize];
        stream.read_exact(&mut text).await?;
        Self::parse(&text).ok_or_else(invalid)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let (address, caller) = str::from_utf8(text).ok()?.split_once(' ')?;
        let user =
            if caller == "Backup" { None } else { Some(caller.strip_prefix("User:")?.to_owned()) };
        Some(Self { user, address: address.parse().ok()? })
    }
}

/// Fuzz target: checks that any preamble text that parses is unchanged by encoding and parsing it again.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    if let Some(caller) = OnBehalf::parse(data) {
        assert_eq!(OnBehalf::parse(&caller.encode()[8..]), Some(caller));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_preamble_has_a_fixed_form_and_a_limit() {
        let caller =
            OnBehalf { user: Some("a User:b".to_owned()), address: "::1".parse().unwrap() };
        let bytes = caller.encode();
        assert_eq!(bytes, b"\xffFWD\0\0\0\x11::1 User:a User:b");
        assert_eq!(OnBehalf::read(&mut &bytes[4..]).await.unwrap(), caller);
        fuzz(&bytes[8..]);
        let user = |text: &str| OnBehalf::parse(text.as_bytes()).map(|it| it.user);
        assert_eq!(
            [user("::1 Backup"), user("::1 User:Backup")],
            [Some(None), Some(Some("Backup".to_owned()))]
        );
        for mut invalid in [&b"\x7f\0\0\0"[..], b"\0\0\0\x08a User:b", b"\0\0\0\0"] {
            assert_eq!(
                OnBehalf::read(&mut invalid).await.unwrap_err().kind(),
                io::ErrorKind::InvalidData
            );
        }
    }
}
