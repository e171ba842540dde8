//! The preamble with which a node identifies the HTTP caller on whose behalf it opens a client connection.
//!
//! The preamble follows the TLS handshake and precedes the Kafka or native protocol: [`OnBehalf::MAGIC`], a 32-bit
//! length, and the text `ADDRESS User:NAME`. It is not trusted until the connection has authenticated as a node.
//! `ADDRESS Backup` identifies the node's own scheduled backup. A caller with groups is sent with another magic, and
//! the text is a JSON array: `ADDRESS User:NAME`, then the groups.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt};

const SIZE_MAX: u32 = 16 << 10;
/// Room for the 32 KiB of groups that a login may have. It is read before the login, and no memory budget covers it.
const SIZE_WITH_GROUPS_MAX: u32 = 64 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnBehalf {
    /// The caller's user name, without the `User:` prefix. `None` for a scheduled backup.
    pub user: Option<String>,
    pub address: IpAddr,
    /// The names of the caller's groups.
    pub groups: Arc<[String]>,
}

impl OnBehalf {
    /// The first bytes of the preamble. Read as a Kafka request length they are negative, so no
    /// valid request starts with them.
    pub const MAGIC: [u8; 4] = *b"\xffFWD";
    const MAGIC_WITH_GROUPS: [u8; 4] = *b"\xffFWG";

    pub(super) fn encode(&self) -> Vec<u8> {
        let text = match &self.user {
            Some(user) => format!("{} User:{user}", self.address),
            None => format!("{} Backup", self.address),
        };
        let (magic, text) = match self.groups.is_empty() {
            true => (Self::MAGIC, text),
            false => {
                let all = [text].into_iter().chain(self.groups.iter().cloned());
                (Self::MAGIC_WITH_GROUPS, serde_json::Value::from_iter(all).to_string())
            }
        };
        let size = u32::try_from(text.len()).unwrap_or(u32::MAX);
        [&magic, &size.to_be_bytes(), text.as_bytes()].concat()
    }

    /// Reads the rest of the preamble, if the four bytes `first` begin one.
    pub async fn read(
        first: &[u8],
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<Option<Self>> {
        let (size_max, parse): (_, fn(&[u8]) -> _) = match first.try_into() {
            Ok(Self::MAGIC) => (SIZE_MAX, Self::parse),
            Ok(Self::MAGIC_WITH_GROUPS) => (SIZE_WITH_GROUPS_MAX, Self::parse_with_groups),
            _ => return Ok(None),
        };
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid caller preamble");
        let size = Some(stream.read_u32().await?).filter(|size| *size <= size_max);
        let (size, mut text) = (size.ok_or_else(invalid)?, Vec::new());
        if stream.take(size.into()).read_to_end(&mut text).await? < size as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        parse(&text).ok_or_else(invalid).map(Some)
    }

    fn parse_with_groups(text: &[u8]) -> Option<Self> {
        const GROUPS_MAX: usize = 1000;
        let all: Vec<String> = serde_json::from_slice(text).ok()?;
        let (caller, groups) = all.split_first().filter(|it| it.1.len() <= GROUPS_MAX)?;
        Some(Self { groups: groups.into(), ..Self::parse(caller.as_bytes())? })
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let (address, caller) = str::from_utf8(text).ok()?.split_once(' ')?;
        let user =
            if caller == "Backup" { None } else { Some(caller.strip_prefix("User:")?.to_owned()) };
        Some(Self { user, address: address.parse().ok()?, groups: Arc::default() })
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
        let (user, address) = (Some("a User:b".to_owned()), "::1".parse().unwrap());
        let caller = OnBehalf { user, address, groups: Arc::default() };
        let member = OnBehalf { groups: ["g \"1\"".to_owned()].into(), ..caller.clone() };
        let bytes = member.encode();
        assert_eq!(bytes, b"\xffFWG\0\0\0\x1f[\"::1 User:a User:b\",\"g \\\"1\\\"\"]");
        assert_eq!(OnBehalf::read(&bytes[..4], &mut &bytes[4..]).await.unwrap(), Some(member));
        let bytes = caller.encode();
        assert_eq!(bytes, b"\xffFWD\0\0\0\x11::1 User:a User:b");
        assert_eq!(OnBehalf::read(&bytes[..4], &mut &bytes[4..]).await.unwrap(), Some(caller));
        fuzz(&bytes[8..]);
        let user = |text: &str| OnBehalf::parse(text.as_bytes()).map(|it| it.user);
        assert_eq!(
            [user("::1 Backup"), user("::1 User:Backup")],
            [Some(None), Some(Some("Backup".to_owned()))]
        );
        for mut invalid in [&b"\x7f\0\0\0"[..], b"\0\0\0\x08a User:b", b"\0\0\0\0"] {
            assert_eq!(
                OnBehalf::read(&OnBehalf::MAGIC, &mut invalid).await.unwrap_err().kind(),
                io::ErrorKind::InvalidData
            );
        }
    }
}
