//! Where an image keeps the security metadata.
//!
//! The fields of [`MetadataImage`] are public API, so none can be added. Each table is therefore an entry of `configs`,
//! under a name that no topic can have; config requests and records reach only topics that exist. Keys and values are
//! Base64 of their binary encoding. Snapshots carry the tables; `Debug` and `Serialize` of an image leave them out.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use super::{
    AclBinding, DelegationToken, QuotaEntity, QuotaValues, ScramCredential, ScramMechanism,
    SecurityRecord,
};
use crate::codec;
use crate::metadata::MetadataImage;
use crate::types::ConfigResource;

type Rows = OrdMap<String, String>;
type Configs = OrdMap<ConfigResource, Rows>;

/// An index into [`RESOURCES`].
#[derive(Clone, Copy)]
enum Name {
    Acls,
    Users,
    Quotas,
    Tokens,
    Seeds,
    /// Derived from `Tokens`.
    TokenCounts,
}

static RESOURCES: LazyLock<[ConfigResource; 6]> = LazyLock::new(|| {
    ["/acls", "/users", "/quotas", "/tokens", "/seeds", "/token-counts"]
        .map(|it| ConfigResource::Topic(it.into()))
});

/// One table of one image. A clone shares its rows; reading a row decodes it. Rows are in no meaningful order.
pub(crate) struct Table<K, V> {
    rows: Option<Rows>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Serialize + DeserializeOwned, V: DeserializeOwned> Table<K, V> {
    /// Whether no record touched the table between the two images. Compares pointers only.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (&self.rows, &other.rows) {
            (Some(ours), Some(theirs)) => ours.ptr_eq(theirs),
            (ours, theirs) => ours.is_none() && theirs.is_none(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.as_ref().map_or(0, Rows::len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_none()
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.rows.as_ref()?.get(&encode(key)).map(|value| decode(value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = K> {
        self.rows.iter().flatten().map(|(key, _)| decode(key))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (K, V)> {
        self.rows.iter().flatten().map(|(key, value)| (decode(key), decode(value)))
    }

    /// The rows that differ from `old`, with `None` for a removed one. Shared parts are skipped.
    pub(crate) fn changes_since(&self, old: &Self) -> std::vec::IntoIter<(K, Option<V>)> {
        let [old, new] = [old, self].map(|it| it.rows.clone().unwrap_or_default());
        let changes = old.diff(&new).map(|change| match change {
            DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                (decode(key), Some(decode(value)))
            }
            DiffItem::Remove(key, _) => (decode(key), None),
        });
        changes.collect::<Vec<_>>().into_iter()
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self { rows: self.rows.clone(), types: PhantomData }
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { rows: None, types: PhantomData }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

fn encode(value: &impl Serialize) -> String {
    BASE64.encode(codec::encode(value))
}

fn decode<T: DeserializeOwned>(text: &str) -> T {
    let bytes = BASE64.decode(text).ok();
    let value = bytes.and_then(|it| codec::decode("security metadata", &it, it.len() as u64).ok());
    value.expect("only replay writes rows, and snapshots have a checksum")
}

impl MetadataImage {
    pub(crate) fn acls(&self) -> Table<AclBinding, ()> {
        self.table(Name::Acls)
    }

    pub(crate) fn quotas(&self) -> Table<QuotaEntity, QuotaValues> {
        self.table(Name::Quotas)
    }

    /// By user name. Each user has at least one credential.
    pub(crate) fn scram_users(&self) -> Table<String, BTreeMap<ScramMechanism, ScramCredential>> {
        self.table(Name::Users)
    }

    /// By token id, including expired tokens that are not removed yet.
    pub(crate) fn delegation_tokens(&self) -> Table<String, DelegationToken> {
        self.table(Name::Tokens)
    }

    /// The stored tokens that this principal requested. Decodes none of them.
    pub(crate) fn token_count(&self, requester: &str) -> u32 {
        self.table(Name::TokenCounts).get(&requester.to_owned()).unwrap_or(0)
    }

    /// The last applied generation of each initial user.
    pub(crate) fn seeded_users(&self) -> Table<String, u32> {
        self.table(Name::Seeds)
    }

    pub(crate) fn scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<ScramCredential> {
        self.scram_users().get(&user.to_owned())?.remove(&mechanism)
    }

    pub(crate) fn delegation_token(&self, token_id: &str) -> Option<DelegationToken> {
        self.delegation_tokens().get(&token_id.to_owned())
    }

    /// A copy without ACLs, credentials, quotas and tokens.
    pub(crate) fn without_security(&self) -> Self {
        Self { configs: without_tables(&self.configs), ..self.clone() }
    }

    /// Whether the records would make a table grow beyond `size_max` bytes.
    pub(crate) fn would_outgrow(&self, records: &[SecurityRecord], size_max: usize) -> bool {
        let mut after = self.clone();
        records.iter().for_each(|record| after.replay_security(record));
        let size = |rows: &Rows| rows.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>();
        RESOURCES.iter().any(|table| match (self.configs.get(table), after.configs.get(table)) {
            (Some(old), Some(new)) if old.ptr_eq(new) => false,
            (old, Some(new)) => size(new) > size_max && size(new) > old.map_or(0, size),
            (_, None) => false,
        })
    }

    pub(in crate::metadata) fn replay_security(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::Acl(acl) => self.set_row(Name::Acls, acl, Some(())),
            SecurityRecord::RemoveAcl(acl) => self.set_row(Name::Acls, acl, None::<()>),
            SecurityRecord::Scram { user, mechanism, credential } => {
                let mut credentials = self.scram_users().get(user).unwrap_or_default();
                match credential {
                    Some(credential) => credentials.insert(*mechanism, credential.clone()),
                    None => credentials.remove(mechanism),
                };
                self.set_row(Name::Users, user, (!credentials.is_empty()).then_some(credentials));
            }
            SecurityRecord::Quota { entity, values } => {
                self.set_row(Name::Quotas, entity, (!values.is_empty()).then_some(values));
            }
            SecurityRecord::Token(token) => self.set_token(&token.token_id, Some(token)),
            SecurityRecord::RemoveToken { token_id } => self.set_token(token_id, None),
            SecurityRecord::Seeded { user, generation } => {
                self.set_row(Name::Seeds, user, Some(generation));
            }
        }
    }

    fn set_token(&mut self, token_id: &str, token: Option<&DelegationToken>) {
        let old = self.delegation_token(token_id);
        for (token, change) in old.iter().map(|it| (it, -1)).chain(token.map(|it| (it, 1))) {
            let count = self.token_count(&token.requester).saturating_add_signed(change);
            self.set_row(Name::TokenCounts, &token.requester, (count > 0).then_some(count));
        }
        self.set_row(Name::Tokens, &token_id, token);
    }

    fn table<K, V>(&self, name: Name) -> Table<K, V> {
        Table { rows: self.configs.get(&RESOURCES[name as usize]).cloned(), types: PhantomData }
    }

    fn set_row(&mut self, name: Name, key: &impl Serialize, value: Option<impl Serialize>) {
        let resource = &RESOURCES[name as usize];
        let rows = self.configs.entry(resource.clone()).or_default();
        match value {
            Some(value) => rows.insert(encode(key), encode(&value)),
            None => rows.remove(&encode(key)),
        };
        if rows.is_empty() {
            self.configs.remove(resource);
        }
    }
}

pub(crate) fn without_tables(configs: &Configs) -> Configs {
    let mut configs = configs.clone();
    for table in &*RESOURCES {
        configs.remove(table);
    }
    configs
}

pub(crate) fn serialize_configs<S: Serializer>(
    configs: &Configs,
    to: S,
) -> Result<S::Ok, S::Error> {
    without_tables(configs).serialize(to)
}
