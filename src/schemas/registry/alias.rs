//! Aliases: a subject with the config `alias` stands for another one in the requests for its versions.
//!
//! Invariant: the registry never follows an alias itself. It answers [`Code::Alias`], so that the caller can authorize
//! and audit the request for the other subject before it sends it again.

use std::collections::BTreeMap;

use super::call::{Operation, escape};
use super::record::Key;
use super::{Call, Code, Evaluation, Failure, Request, Result, State};

pub(super) const ALIAS: &str = "alias";
/// The start of the message of [`Code::Alias`]. The other subject follows it.
const REDIRECTION: &str = "The subject is an alias of ";

impl State {
    /// The subject that `subject` is an alias of. That one is not resolved further.
    pub fn alias(&self, subject: &str) -> Option<&str> {
        let target = self.settings.get(&Key::Config(Some(subject.into())))?.get(ALIAS)?.as_str()?;
        Some(target.strip_prefix(":.:").unwrap_or(target)).filter(|it| !["", subject].contains(it))
    }
}

impl Request {
    /// Makes this request mean its own subject, even if that is an alias.
    #[must_use]
    pub fn direct(mut self) -> Self {
        self.is_direct = true;
        self
    }
}

impl Call {
    /// If this call has failed because its subject is an alias, returns the same request for the other subject.
    pub fn redirected(self, failure: &Failure) -> Result<Request> {
        let target = failure.message.strip_prefix(REDIRECTION).filter(|_| failure.is(Code::Alias));
        let subject = escape(target.ok_or_else(|| failure.clone())?);
        Ok(Request::route(self.with_subject(&subject)?)?.direct())
    }
}

impl Evaluation<'_> {
    pub(super) fn check_not_alias(&self) -> Result<()> {
        use Operation::*;
        let is_setting = matches!(
            self.request.operation,
            GetConfig | SetConfig | DeleteConfig | GetMode | SetMode | DeleteMode
        );
        let subject = self.request.subject().filter(|_| !is_setting && !self.request.is_direct);
        subject.and_then(|it| self.state.alias(it)).map_or(Ok(()), |target| {
            Err(Failure {
                error_code: Code::Alias as u16,
                message: format!("{REDIRECTION}{target}"),
            })
        })
    }

    /// For each subject, its aliases that start with `prefix` and that the caller may see.
    pub(super) fn aliases(&self, prefix: &str) -> BTreeMap<&str, Vec<&str>> {
        let later = self.state.settings.range(Key::Config(Some(prefix.into()))..);
        let names = later.map_while(|(key, _)| match key {
            Key::Config(Some(name)) if name.starts_with(prefix) => Some(&**name),
            _ => None,
        });
        let mut aliases = BTreeMap::<_, Vec<_>>::new();
        for name in names {
            if let Some(target) = self.state.alias(name).filter(|_| (self.context.is_visible)(name))
            {
                aliases.entry(target).or_default().push(name);
            }
        }
        aliases
    }
}
