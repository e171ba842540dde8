//! Begins and ends console logins, and bounds their number and size.

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::request::refuse;
use super::{DecisionContext, Refusal};
use crate::metadata::envelope::RowChange;
use crate::metadata::logins::{ConsoleLogin, LoginKey};
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};

/// A user's further login ends the one that would expire first.
const PER_USER_MAX: usize = 20;
const LOGINS_MAX: usize = 10_000;
/// The most bytes that the rows of all logins take in the metadata.
const SIZE_MAX: usize = 8 << 20;
/// The most expired logins that one request removes.
const SWEPT_MAX: usize = 1000;

/// What a node asks for once it has checked an ID token or a bearer token itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ChangeLogin {
    Begin(LoginKey, ConsoleLogin),
    End(LoginKey),
    RemoveExpired,
}

impl Message for ChangeLogin {
    const SCHEMA: Schema = Schema { name: "ChangeLogin", number: 161, version: 1, level: 8 };
}

impl Request for ChangeLogin {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        match self {
            Self::Begin(..) => "log in to the console",
            Self::End(_) => "log out of the console",
            Self::RemoveExpired => "remove expired console logins",
        }
        .to_owned()
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let rows = image.rows::<ConsoleLogin>();
        let expired = || rows.keys().filter(|it| it.expires_ms <= context.now_ms).take(SWEPT_MAX);
        let (key, login) = match self {
            Self::Begin(key, login) if rows.get(key).is_none() => (key, login),
            Self::End(key) if rows.get(key).is_some() => return Ok((vec![removal(key)], ())),
            Self::RemoveExpired => return Ok((expired().map(|it| removal(&it)).collect(), ())),
            Self::Begin(..) | Self::End(_) => return Ok((Vec::new(), ())),
        };
        if image.scram_users().get(&key.user).is_some() {
            let message = format!(
                "the name {:?} is that of a SCRAM user, whose rights a login at the provider must not get; \
                 sasl.oauthbearer.principal.prefix keeps the provider's names apart",
                key.user
            );
            return refuse(ErrorCode::PolicyViolation, message);
        }
        let own = rows.keys().filter(|it| it.user == key.user && it.expires_ms > context.now_ms);
        let mut own = Vec::from_iter(own);
        own.sort_by_key(|it| -it.expires_ms);
        let ended = Vec::from_iter(expired().chain(own.into_iter().skip(PER_USER_MAX - 1)));
        let freed: usize = ended.iter().filter_map(|it| Some(size(it, &rows.get(it)?))).sum();
        if rows.len() - ended.len() >= LOGINS_MAX
            || rows.size() + size(key, login) > SIZE_MAX + freed
        {
            let message = format!(
                "the cluster has its limit of console logins ({LOGINS_MAX}, or {} MiB with their groups); \
                 wait until some expire, or end some with `kontiki user logout NAME`",
                SIZE_MAX >> 20
            );
            return refuse(ErrorCode::PolicyViolation, message);
        }
        let added = MetadataRecord::put_row(key, login);
        Ok((ended.iter().map(removal).chain([added]).collect(), ()))
    }
}

/// A request to end all console logins of a user. The reply is the number of those that had not expired.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EndLogins {
    /// The principal's name, without `User:`.
    pub user: String,
    pub dry_run: bool,
}

impl Message for EndLogins {
    const SCHEMA: Schema = Schema { name: "EndLogins", number: 162, version: 1, level: 8 };
}

impl Request for EndLogins {
    type Reply = u64;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        let user: String = self.user.chars().take(300).collect();
        format!("end the console logins of user {user:?}")
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, u64), Refusal> {
        let rows = image.rows::<ConsoleLogin>();
        let own = Vec::from_iter(rows.keys().filter(|it| it.user == self.user));
        // To answer "none" would let the operator believe that the user is logged out.
        if let Some(name) = self.user.strip_prefix("User:").filter(|_| own.is_empty()) {
            let message = format!("give the name without `User:`, as in {name:.300}");
            return refuse(ErrorCode::InvalidRequest, message);
        }
        let is_meant = |it: &LoginKey| {
            let prefix = it.user.strip_suffix(&self.user);
            it.expires_ms > context.now_ms
                && (it.user.eq_ignore_ascii_case(&self.user)
                    || prefix
                        .is_some_and(|it| it.ends_with(|end: char| end.is_ascii_punctuation())))
        };
        if let Some(meant) = own.is_empty().then(|| rows.keys().find(is_meant)).flatten() {
            let message = format!(
                "user {:?} has no console login; did you mean {:?}?",
                self.user, meant.user
            );
            return refuse(ErrorCode::ResourceNotFound, message);
        }
        let live = own.iter().filter(|it| it.expires_ms > context.now_ms).count();
        Ok((own.iter().map(removal).collect(), live as u64))
    }
}

fn removal(key: &LoginKey) -> MetadataRecord {
    MetadataRecord::remove_row::<ConsoleLogin>(key)
}

/// The bytes that a login adds to the size of its table.
fn size(key: &LoginKey, login: &ConsoleLogin) -> usize {
    RowChange::new(key, Some(login)).size()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::controller::test_support::World;

    /// The time at which [`World`] decides.
    const NOW_MS: i64 = 1000;

    fn world() -> World {
        World::new(1)
    }

    fn key(user: &str, left_ms: i64) -> LoginKey {
        LoginKey { user: user.to_owned(), expires_ms: NOW_MS + left_ms, digest: vec![7; 32] }
    }

    fn begin(world: &mut World, key: LoginKey, group_size: usize) -> Result<(), Refusal> {
        let login = ConsoleLogin { groups: vec!["g".repeat(group_size)] };
        world.call(ChangeLogin::Begin(key, login).to_request()).map(drop)
    }

    fn has(world: &World, key: &LoginKey) -> bool {
        world.image.rows::<ConsoleLogin>().get(key).is_some()
    }

    #[test]
    fn a_user_keeps_the_newest_logins_and_expired_ones_are_removed() {
        let mut world = world();
        begin(&mut world, key("b", 1), 1).unwrap();
        for left_ms in 1..=21 {
            begin(&mut world, key("a", left_ms), 1).unwrap();
        }
        assert_eq!(world.image.rows::<ConsoleLogin>().len(), 21);
        assert!(!has(&world, &key("a", 1)) && has(&world, &key("a", 2)));
        begin(&mut world, key("c", 0), 1).unwrap();
        world.call(ChangeLogin::RemoveExpired.to_request()).unwrap();
        assert!(!has(&world, &key("c", 0)) && has(&world, &key("b", 1)));
    }

    #[test]
    fn a_full_table_refuses_new_logins_and_ends_none_of_another_user() {
        let mut world = world();
        let refused = (0..300).find_map(|number| {
            let refusal = begin(&mut world, key(&format!("u{number}"), 9), 32 << 10).err()?;
            Some((number, refusal))
        });
        let (count, refusal) = refused.unwrap();
        assert!(refusal.message.contains("kontiki user logout"), "{refusal}");
        let rows = world.image.rows::<ConsoleLogin>();
        assert!(count > 150 && rows.len() == count && rows.size() <= SIZE_MAX);
        world.call(ChangeLogin::End(key("u0", 9)).to_request()).unwrap();
        begin(&mut world, key("v", 9), 32 << 10).unwrap();
    }

    #[test]
    fn a_logout_ends_all_logins_of_one_user() {
        let mut world = world();
        for key in [key("a", 1), key("a", 2), key("oidc:b", 1), key("a", 0)] {
            begin(&mut world, key, 1).unwrap();
        }
        let mut end = |user: &str, dry_run| {
            let reply = world.call(EndLogins { user: user.to_owned(), dry_run }.to_request())?;
            EndLogins::read_reply(&reply)
        };
        assert!(end("User:a", false).unwrap_err().message.contains("without `User:`"));
        assert!(end("b", false).unwrap_err().message.contains("did you mean \"oidc:b\"?"));
        assert_eq!([end("a", true), end("a", false), end("a", false)], [Ok(2), Ok(2), Ok(0)]);
        assert_eq!(Vec::from_iter(world.image.rows::<ConsoleLogin>().keys()), [key("oidc:b", 1)]);
    }

    #[test]
    fn the_types_match_their_golden_bytes() {
        Golden::new("logins")
            .with::<LoginKey>("LoginKey")
            .with::<ConsoleLogin>("ConsoleLogin")
            .with::<ChangeLogin>("ChangeLogin")
            .with::<EndLogins>("EndLogins")
            .check();
    }
}
