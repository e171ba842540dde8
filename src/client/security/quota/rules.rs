//! Finds the quota that applies to a client, by Kafka's order of precedence.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaName, QuotaValues};

/// The origin of a request or connection.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// `user` is without `User:`.
    Client {
        user: &'a str,
        client_id: &'a str,
    },
    Address(IpAddr),
}

/// One quota of one entity.
#[derive(Debug)]
pub struct Rule {
    /// Changes with the value.
    pub(super) id: u64,
    pub entity: QuotaEntity,
    pub key: QuotaKey,
    pub value: f64,
}

type Slot = Vec<Arc<Rule>>;

/// An index of quotas. Look-ups do not allocate.
#[derive(Debug, Default)]
pub struct Rules {
    /// By user, then by client id.
    clients: ByName<ByName<Slot>>,
    /// `None` is the default address.
    addresses: HashMap<Option<IpAddr>, Slot>,
    last_id: u64,
}

impl Rules {
    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.clients.is_empty(|it| it.is_empty(Slot::is_empty))
    }

    /// Each key has its own precedence: a more specific entity hides only the keys that it sets.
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

    /// Replaces the quotas of an entity. Returns the ids of the rules that are gone.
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

/// Values by one component of an entity.
#[derive(Debug, Default)]
struct ByName<T> {
    named: HashMap<String, T>,
    default: T,
    /// For entities without this component.
    absent: T,
}

impl<T: Default> ByName<T> {
    /// Most specific first.
    fn matching(&self, name: &str) -> [Option<&T>; 3] {
        [self.named.get(name), Some(&self.default), Some(&self.absent)]
    }

    fn is_empty(&self, is_empty: impl Fn(&T) -> bool) -> bool {
        self.named.is_empty() && is_empty(&self.default) && is_empty(&self.absent)
    }

    /// `edit` returns whether it left the value empty.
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
