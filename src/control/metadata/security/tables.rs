//! The metadata tables of ACLs, SCRAM users, quotas and delegation tokens, and how security records change them.

use std::collections::BTreeMap;

use super::{
    AccessChanges, AclBinding, DelegationToken, QuotaEntity, QuotaValues, ScramCredential,
    ScramMechanism, SecurityRecord,
};
use crate::metadata::MetadataImage;
use crate::metadata::tables::{Table, TableId, Tables};

impl MetadataImage {
    pub fn acls(&self) -> Table<AclBinding, ()> {
        self.table(TableId::Acls)
    }

    pub fn quotas(&self) -> Table<QuotaEntity, QuotaValues> {
        self.table(TableId::Quotas)
    }

    /// The SCRAM credentials, by user name. Each user has at least one credential.
    pub fn scram_users(&self) -> Table<String, BTreeMap<ScramMechanism, ScramCredential>> {
        self.table(TableId::Users)
    }

    /// The delegation tokens by token id, including expired tokens that have not been removed yet.
    pub fn delegation_tokens(&self) -> Table<String, DelegationToken> {
        self.table(TableId::Tokens)
    }

    /// The number of stored delegation tokens that `requester` has created.
    pub(crate) fn token_count(&self, requester: &str) -> u32 {
        self.table(TableId::TokenCounts).get(&requester.to_owned()).unwrap_or(0)
    }

    /// For each user from `sasl.scram.initial.users`, the last generation number that was applied. A higher number in
    /// the setting resets the user's credentials.
    pub(crate) fn seeded_users(&self) -> Table<String, u32> {
        self.table(TableId::Seeds)
    }

    pub fn scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<ScramCredential> {
        self.scram_users().get(&user.to_owned())?.remove(&mechanism)
    }

    pub fn delegation_token(&self, token_id: &str) -> Option<DelegationToken> {
        self.delegation_tokens().get(&token_id.to_owned())
    }

    /// A copy of the image without ACLs, credentials, quotas, tokens and the other internal tables.
    pub fn without_security(&self) -> Self {
        Self { tables: Tables::default(), access_changes: AccessChanges::default(), ..self.clone() }
    }

    /// Whether the records would make a table grow beyond `size_max` bytes.
    pub(crate) fn would_outgrow(&self, records: &[SecurityRecord], size_max: usize) -> bool {
        let mut after = self.clone();
        records.iter().for_each(|record| after.replay_security(record));
        self.tables.is_outgrown_in(&after.tables, size_max)
    }

    pub(in crate::metadata) fn replay_security(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::Acl(acl) => self.set_row(TableId::Acls, acl, Some(())),
            SecurityRecord::RemoveAcl(acl) => self.set_row(TableId::Acls, acl, None::<()>),
            SecurityRecord::Scram { user, mechanism, credential } => {
                let mut credentials = self.scram_users().get(user).unwrap_or_default();
                match credential {
                    Some(credential) => credentials.insert(*mechanism, credential.clone()),
                    None => credentials.remove(mechanism),
                };
                self.set_row(
                    TableId::Users,
                    user,
                    (!credentials.is_empty()).then_some(credentials),
                );
            }
            SecurityRecord::Quota { entity, values } => {
                self.set_row(TableId::Quotas, entity, (!values.is_empty()).then_some(values));
            }
            SecurityRecord::Token(token) => self.set_token(&token.token_id, Some(token)),
            SecurityRecord::RemoveToken { token_id } => self.set_token(token_id, None),
            SecurityRecord::Seeded { user, generation } => {
                self.set_row(TableId::Seeds, user, Some(generation));
            }
        }
    }

    fn set_token(&mut self, token_id: &str, token: Option<&DelegationToken>) {
        let old = self.delegation_token(token_id);
        for (token, change) in old.iter().map(|it| (it, -1)).chain(token.map(|it| (it, 1))) {
            let count = self.token_count(&token.requester).saturating_add_signed(change);
            self.set_row(TableId::TokenCounts, &token.requester, (count > 0).then_some(count));
        }
        self.set_row(TableId::Tokens, &token_id, token);
    }
}
