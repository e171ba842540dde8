//! Finds the quota that applies to a client, by Kafka's order of precedence.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaName, QuotaValues};

/// The client or IP address whose quota is looked up.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// A client, identified by its user name (without `User:`) and client id.
    Client {
        user: &'a str,
        client_id: &'a str,
    },
    Address(IpAddr),
}

/// One quota of one entity.
#[derive(Debug)]
pub struct Rule {
    /// A unique id. A quota gets a new id whenever its value changes.
    pub(super) id: u64,
    pub entity: QuotaEntity,
    pub key: QuotaKey,
    pub value: f64,
}

type Slot = Vec<Arc<Rule>>;

/// An index of quotas. Look-ups do not allocate.
#[derive(Debug, Default)]
pub struct Rules {
    /// The user and client-id quotas, indexed by user and then by client id.
    clients: ByName<ByName<Slot>>,
    /// The quotas by IP address. The key `None` holds the default IP quota.
    addresses: HashMap<Option<IpAddr>, Slot>,
    last_id: u64,
}

impl Rules {
    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.clients.is_empty(|it| it.is_empty(Slot::is_empty))
    }

    /// Returns the quota for `key` that applies to `subject`. Precedence is per key: a more
    /// specific entity overrides only the keys that it sets.
    pub fn find(&self, key: QuotaKey, subject: Subject<'_>) -> Option<&Arc<Rule>> {
        self.first(subject, |rule| rule.key == key)
    }

    pub(super) fn limits(&self, subject: Subject<'_>) -> bool {
        self.first(subject, |_| true).is_some()
    }

    fn first(&self, subject: Subject<'_>, wanted: impl Fn(&Rule) -> bool) -> Option<&Arc<Rule>> {
        match subject {
            Subject::Client { user, client_id } => {
                let users = self.clients.matching(user).into_iter().flatten();
                users
                    .flat_map(|it| it.matching(client_id))
                    .flatten()
                    .flatten()
                    .find(|it| wanted(it))
            }
            Subject::Address(address) => {
                let slots = [Some(address.to_canonical()), None].map(|it| self.addresses.get(&it));
                slots.into_iter().flatten().flatten().find(|it| wanted(it))
            }
        }
    }

    /// Replaces the quotas of an entity. Returns the ids of the rules that were removed or
    /// replaced.
    pub fn set(&mut self, entity: &QuotaEntity, values: &QuotaValues) -> Vec<u64> {
        let mut removed = Vec::new();
        let mut replace = |slot: &mut Slot| {
            let is_stale = |rule: &mut Arc<Rule>| {
                rule.entity == *entity
                    && values.get(&rule.key).map(|it| it.get()) != Some(rule.value)
            };
            removed.extend(slot.extract_if(.., is_stale).map(|rule| rule.id));
            for (&key, value) in values {
                if !slot.iter().any(|rule| rule.key == key && rule.entity == *entity) {
                    self.last_id += 1;
                    let (id, entity, value) = (self.last_id, entity.clone(), value.get());
                    slot.push(Arc::new(Rule { id, entity, key, value }));
                }
            }
            slot.is_empty()
        };
        match entity.ip.as_ref().map(|ip| ip.name().map(str::parse::<IpAddr>).transpose()) {
            None => self.clients.edit(&entity.user, |of_user| {
                of_user.edit(&entity.client_id, replace);
                of_user.is_empty(Slot::is_empty)
            }),
            Some(Ok(address)) => {
                let address = address.map(|it| it.to_canonical());
                if replace(self.addresses.entry(address).or_default()) {
                    self.addresses.remove(&address);
                }
            }
            // The controller accepts only IP literals.
            Some(Err(_)) => {}
        }
        removed
    }
}

/// A map keyed by one component of a quota entity (user or client id): a name, the default, or
/// absent.
#[derive(Debug, Default)]
struct ByName<T> {
    named: HashMap<String, T>,
    default: T,
    /// The value for entities that do not specify this component.
    absent: T,
}

impl<T: Default> ByName<T> {
    /// Returns the values that apply to `name`, most specific first.
    fn matching(&self, name: &str) -> [Option<&T>; 3] {
        [self.named.get(name), Some(&self.default), Some(&self.absent)]
    }

    fn is_empty(&self, is_empty: impl Fn(&T) -> bool) -> bool {
        self.named.is_empty() && is_empty(&self.default) && is_empty(&self.absent)
    }

    /// Applies `edit` to the value for `name`. `edit` returns true if it left the value empty, in
    /// which case a named entry is removed.
    fn edit(&mut self, name: &Option<QuotaName>, edit: impl FnOnce(&mut T) -> bool) {
        let is_empty = edit(match name {
            Some(QuotaName::Named(name)) => self.named.entry(name.clone()).or_default(),
            Some(QuotaName::Default) => &mut self.default,
            None => &mut self.absent,
        });
        if is_empty && let Some(QuotaName::Named(name)) = name {
            self.named.remove(name);
        }
    }
}
