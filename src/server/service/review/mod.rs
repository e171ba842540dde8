//! The review of a change: what an operator should know before it is made.
//!
//! The checks in this module need only the change, or values that the caller passes in. `cluster::review` adds those
//! that ask the brokers. The command line, HTTP, the console and `apply` show the findings, and have no checks of their own.
//!
//! Invariant: a loss is made only if the caller has confirmed it ([`Intent`]). A front end names the other concerns for
//! which it refuses a change ([`Review::first`]). Kafka's protocol refuses for none.

pub mod configs;
pub mod facts;
mod log;
pub mod names;
pub mod prefix;
mod slips;

pub use self::slips::slip;

/// What a finding is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Concern {
    /// The change may not be what was meant, or has a side effect. It needs no confirmation.
    Warning,
    /// Clients lose access, as the change intends. It needs no confirmation by the operator.
    Restriction,
    /// A name or an operation has a form that the cluster reads differently, such as `orders*`.
    Malformed,
    /// An ACL or a quota can match no client or resource.
    Unmatched,
    /// Existing records are deleted, and that cannot be undone or clients use them.
    Loss,
    /// Clients that work now will fail.
    Disruption,
    /// The state of all groups, all share groups or all transactions is lost.
    InternalTopic,
    /// Another feature relies on what is removed.
    Dependency,
    /// The caller loses its login, or the permission that it needs to undo the change.
    Lockout,
    /// A resource becomes open to every client.
    Exposure,
}

/// Under which condition a caller wants a reviewed change to be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    DryRun,
    /// The change is made unless its review finds a loss.
    Unconfirmed,
    Confirmed,
}

impl Intent {
    pub fn of(dry_run: bool, is_confirmed: bool) -> Self {
        match (dry_run, is_confirmed) {
            (true, _) => Self::DryRun,
            (false, false) => Self::Unconfirmed,
            (false, true) => Self::Confirmed,
        }
    }

    pub fn is_dry_run(self) -> bool {
        self == Self::DryRun
    }

    /// The loss in `review` for which the change is refused.
    pub fn obstacle(self, review: &Review) -> Option<&str> {
        review.first(&[Concern::Loss, Concern::InternalTopic]).filter(|_| self == Self::Unconfirmed)
    }

    /// Whether the change is only validated. A refused one is too, so that the controller's refusals come first.
    pub fn only_checks(self, review: &Review) -> bool {
        self.is_dry_run() || self.obstacle(review).is_some()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub concern: Concern,
    pub text: String,
}

/// The findings about one change, in the order in which they are shown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Review {
    pub findings: Vec<Finding>,
}

impl Review {
    /// Adds a finding for each of `texts`, which is often an `Option`.
    pub fn add(&mut self, concern: Concern, texts: impl IntoIterator<Item = String>) {
        self.findings.extend(texts.into_iter().map(|text| Finding { concern, text }));
    }

    /// The text of the first finding with one of `concerns`.
    pub fn first(&self, concerns: &[Concern]) -> Option<&str> {
        self.findings.iter().find(|it| concerns.contains(&it.concern)).map(|it| &*it.text)
    }

    /// The first finding about an entry that would not match what it seems to. Every front end refuses such an entry.
    pub fn mistake(&self) -> Option<&str> {
        self.first(&[Concern::Malformed, Concern::Unmatched])
    }

    /// Whether a person should confirm the change.
    pub fn needs_confirmation(&self) -> bool {
        self.findings
            .iter()
            .any(|it| ![Concern::Warning, Concern::Restriction].contains(&it.concern))
    }

    /// The texts of the findings, without repetitions.
    pub fn texts(&self) -> Vec<String> {
        let mut seen = std::collections::BTreeSet::new();
        let texts = self.findings.iter().map(|it| &it.text);
        texts.filter(|it| seen.insert(*it)).cloned().collect()
    }
}

impl FromIterator<Review> for Review {
    fn from_iter<I: IntoIterator<Item = Review>>(parts: I) -> Self {
        Self { findings: parts.into_iter().flat_map(|it| it.findings).collect() }
    }
}
