//! Names the users and groups that a change would hit.
//!
//! Times are rounded up to an hour, a day, a week or a month, so that the dry run and the change say the same.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::{TIMEOUT, listed, within};
use crate::ClusterService;
use crate::contents::Survey;
use crate::coordinator::group::positions::lag_behind;
use crate::metadata::security::ResourceType;
use crate::security::acl::Access;
use crate::service::inventory::{TopicLastUse, TopicUser};
use crate::service::usage::clients::ClientFilter;
use crate::service::usage::lag::ReportLag;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{Offset, TimestampMs, time};
use crate::usage::{Lags, last_uses};

const HOUR_MS: i64 = 3_600_000;
const PERIODS: [(i64, &str); 4] = [
    (HOUR_MS, "hour"),
    (24 * HOUR_MS, "day"),
    (7 * 24 * HOUR_MS, "week"),
    (31 * 24 * HOUR_MS, "month"),
];

/// The shortest period that reaches back to `at_ms`. `None` if that is over a month ago.
fn period(at_ms: Option<TimestampMs>) -> Option<&'static str> {
    let age_ms = time::wall_ms().saturating_sub(at_ms?);
    PERIODS.iter().find(|it| age_ms <= it.0).map(|it| it.1)
}

/// Says who has written and read a topic in the last month, as in `User:a wrote in the last hour`.
pub(super) fn recent_users(used: &TopicLastUse) -> Option<String> {
    let describe = |it: &TopicUser| {
        let deeds = match (period(it.last_write_ms), period(it.last_read_ms)) {
            (None, None) => return None,
            (Some(wrote), Some(read)) if wrote == read => {
                format!("wrote and read in the last {read}")
            }
            (Some(wrote), Some(read)) => {
                format!("wrote in the last {wrote} and read in the last {read}")
            }
            (Some(wrote), None) => format!("wrote in the last {wrote}"),
            (None, Some(read)) => format!("read in the last {read}"),
        };
        Some(format!("{} {deeds}", it.principal))
    };
    let users = Vec::from_iter(BTreeSet::from_iter(used.users.iter().filter_map(describe)));
    match users.is_empty() {
        true => period(used.last_write_ms.max(used.last_read_ms))
            .map(|it| format!("clients used it in the last {it}")),
        false => Some(listed(users, ", ")),
    }
}

/// Names the groups that have not read some records of `topic` that go. `doomed` gives the range of the offsets that go in a
/// partition.
pub(crate) fn unread_by(
    lags: &Lags,
    topic: &str,
    doomed: impl Fn(i32) -> Option<(Offset, Offset)>,
) -> Option<String> {
    let groups = lags.rows().filter(|it| &*it.topic == topic).filter_map(|row| {
        let behind = row.partitions.iter().filter(|it| it.2.is_none_or(|it| it.has_unread));
        let unread = behind.filter_map(|&(partition, offset, _)| {
            doomed(partition).map(|(start, end)| lag_behind(end, offset.max(start)))
        });
        let unread = usize::try_from(unread.sum::<i64>()).ok().filter(|it| *it > 0)?;
        Some(format!("{} (up to {})", row.group, count(unread, "record")))
    });
    let groups = Vec::from_iter(groups);
    let named = (!groups.is_empty())
        .then(|| format!("these groups have not read them: {}", listed(groups, ", ")));
    let gap =
        lags.gap.is_some().then(|| "not all groups could be checked for unread records".to_owned());
    named.into_iter().chain(gap).reduce(|named, gap| format!("{named}; {gap}"))
}

/// Something that a client has done lately, and needs a permission for.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Activity {
    pub(super) principal: String,
    pub(super) resource_type: ResourceType,
    pub(super) name: String,
    pub(super) operation: AclOperation,
    /// `None` if no broker remembers the client.
    pub(super) address: Option<IpAddr>,
}

impl Activity {
    /// The permission that it needs, for a user with the groups and roles `inherited`.
    pub(super) fn access<'a>(&'a self, inherited: &'a [Arc<str>]) -> Access<'a> {
        let Self { address, operation, resource_type, .. } = *self;
        Access { principal: &self.principal, inherited, address, operation, resource_type }
    }

    /// What it does, as in `writes topic orders`.
    pub(super) fn deed(&self) -> String {
        let deed = match (self.resource_type, self.operation) {
            (ResourceType::Topic, AclOperation::Write) => "writes topic",
            (ResourceType::Topic, _) => "reads topic",
            (ResourceType::Group, _) => "is in group",
            _ => "has transactional id",
        };
        format!("{deed} {}", self.name)
    }
}

impl ClusterService {
    /// The offsets of the groups that the caller may describe, in one topic or in all.
    pub(crate) async fn group_offsets(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
    ) -> Lags {
        let call =
            ReportLag { groups: None, topic: topic.map(str::to_owned), with_partitions: true };
        let mut survey = Survey::start(self).await;
        survey.set_patience(TIMEOUT);
        self.lags_from(context, &mut survey, call).await
    }

    /// The reads and writes of topics in the last month, and the groups and transactional ids of the last day. Has only what the
    /// caller may describe. Also returns a warning if some may be missing.
    pub(super) async fn activities(
        &self,
        context: &RequestContext,
    ) -> (BTreeSet<Activity>, Option<String>) {
        let mut all = BTreeSet::new();
        let gather = async {
            let mut addresses = BTreeMap::<_, BTreeSet<_>>::new();
            let listing = match self.may_describe(context, Resource::Cluster) {
                true => self.list_clients(context, &ClientFilter::default()).await.ok(),
                false => None,
            };
            let mut is_complete = listing.as_ref().is_some_and(|it| it.unknown.is_none());
            for client in listing.into_iter().flat_map(|it| it.clients) {
                let (principal, address) =
                    (client.principal.to_string(), client.address.parse().ok());
                let groups = client
                    .groups
                    .into_iter()
                    .map(|it| (ResourceType::Group, it, AclOperation::Read));
                let ids = client
                    .transactional_ids
                    .into_iter()
                    .map(|it| (ResourceType::TransactionalId, it, AclOperation::Write));
                for (resource_type, name, operation) in groups.chain(ids) {
                    all.insert(Activity {
                        principal: principal.clone(),
                        resource_type,
                        name,
                        operation,
                        address,
                    });
                }
                for topic in client.topics {
                    addresses.entry((principal.clone(), topic.name)).or_default().insert(address);
                }
            }
            let names = self.topic_names(context).await?;
            for (id, used) in
                last_uses(&mut Survey::start(self).await, names.keys().copied().collect()).await
            {
                is_complete &= used.unknown.is_none();
                for TopicUser { principal, last_write_ms, last_read_ms } in used.users {
                    let known = addresses
                        .remove(&(principal.clone(), names[&id].clone()))
                        .unwrap_or([None].into());
                    for (operation, at_ms) in
                        [(AclOperation::Write, last_write_ms), (AclOperation::Read, last_read_ms)]
                    {
                        all.extend(known.iter().filter(|_| period(at_ms).is_some()).map(
                            |&address| Activity {
                                principal: principal.clone(),
                                resource_type: ResourceType::Topic,
                                name: names[&id].to_string(),
                                operation,
                                address,
                            },
                        ));
                    }
                }
            }
            Ok(is_complete)
        };
        // Each of the two rounds can wait for a frozen broker.
        let is_complete = within(2 * TIMEOUT, gather).await == Some(true);
        (all, (!is_complete).then(|| "not all recent clients could be checked, so this may hit some that are not named".to_owned()))
    }
}
