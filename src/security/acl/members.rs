//! Finds the groups and roles whose ACLs apply to a caller.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;

use super::patterns::ByName;
use crate::metadata::roles::{GROUP, ROLE, Roles};

/// The roles of each user and group.
#[derive(Debug, Clone, Default)]
pub struct Members {
    /// The sorted `Role:` principals, by the principal of their member.
    roles: ByName<Vec<Arc<str>>>,
}

impl Members {
    pub fn of(roles: &Roles) -> Self {
        let mut all = Self::default();
        for (role, members) in roles {
            members.iter().for_each(|member| all.set(role, member, true));
        }
        all
    }

    /// Adds `member` to `role` if `is_present`, and otherwise removes it.
    pub fn set(&mut self, role: &str, member: &str, is_present: bool) {
        let (role, roles) = (format!("{ROLE}{role}").into(), self.roles.entry(member.into()));
        let roles = roles.or_default();
        match roles.binary_search(&role) {
            Err(at) if is_present => roles.insert(at, role),
            Ok(at) if !is_present => _ = roles.remove(at),
            _ => {}
        }
        if roles.is_empty() {
            self.roles.remove(member);
        }
    }

    /// The `Role:` principals that list `member`, sorted.
    pub fn roles_of(&self, member: &str) -> &[Arc<str>] {
        self.roles.get(member).map_or(&[], Vec::as_slice)
    }

    /// The principals whose ACLs apply to `principal` besides its own, sorted: its `groups`, and every role that lists it or
    /// one of them.
    pub fn inherited(&self, principal: &str, groups: &[String]) -> Vec<Arc<str>> {
        let mut all = self.roles_of(principal).to_vec();
        for group in groups.iter().map(|name| format!("{GROUP}{name}")) {
            all.extend_from_slice(self.roles_of(&group));
            all.push(group.into());
        }
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// The groups of one user's login. It keeps the result of [`Members::inherited`] until a role changes.
#[derive(Debug, Default)]
pub struct Groups {
    names: Arc<[String]>,
    inherited: ArcSwapOption<Inherited>,
}

#[derive(Debug)]
struct Inherited {
    from: Weak<Members>,
    principals: Vec<Arc<str>>,
}

impl Groups {
    pub fn new(names: Arc<[String]>) -> Self {
        Self { names, inherited: ArcSwapOption::empty() }
    }

    /// The names of the groups, without `Group:`.
    pub fn names(&self) -> &Arc<[String]> {
        &self.names
    }

    /// Calls `read` with the inherited principals. `principal` must be the same in all calls.
    pub(super) fn with_inherited<R>(
        &self,
        members: &Arc<Members>,
        principal: &str,
        read: impl FnOnce(&[Arc<str>]) -> R,
    ) -> R {
        if let Some(kept) = &*self.inherited.load()
            && kept.from.as_ptr() == Arc::as_ptr(members)
        {
            return read(&kept.principals);
        }
        let principals = members.inherited(principal, &self.names);
        let new = Arc::new(Inherited { from: Arc::downgrade(members), principals });
        self.inherited.store(Some(new.clone()));
        read(&new.principals)
    }
}
