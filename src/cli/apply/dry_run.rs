//! Has the controller decide the topic changes of a plan together, and under the limits that the plan sets.

use super::Target;
use super::plan::Plan;
use super::steps::{Refusals, Step};
use crate::client::{Admin, Error};
use crate::controller::MorePartitions;
use crate::controller::dry_run::{DryRun, TopicChange};
use crate::controller::envelope::Request;
use crate::controller::topic_limits::is_limit_refusal;
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{Limits, is_limitable};
use crate::protocol::ErrorCode;
use crate::types::ConfigResource;

/// The most changes that one request carries. The controller decides fewer than these.
const CHANGES_MAX: usize = 5_000;

/// A change of a topic, with its index in the plan and the topic's name.
type Indexed<'a> = (usize, &'a str, TopicChange);

fn topic_change(step: &Step) -> Option<(&str, TopicChange)> {
    Some(match step {
        Step::CreateTopic(it) => (&*it.name, TopicChange::Create(it.clone().creatable())),
        Step::AddPartitions(name, count) => {
            let more = MorePartitions { name: name.clone(), count: *count, assignments: None };
            (&**name, TopicChange::AddPartitions(more))
        }
        Step::Configure(ConfigResource::Topic(name), operations) => {
            let (topic, operations) = (name.to_string(), operations.clone());
            (&**name, TopicChange::Configure { topic, operations })
        }
        _ => return None,
    })
}

/// Corrects the `refusals` that the changes of `plan` got one by one and under the present limits.
pub(super) async fn review(
    Target { admin, .. }: &Target,
    plan: &mut Plan,
    refusals: &mut Refusals,
) -> Result<(), Error> {
    let (mut eased, mut tightened, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    for (index, change) in plan.changes.iter().enumerate() {
        match &change.step {
            _ if refusals.get(&index).is_some_and(|it| !is_limit_refusal(it)) => {}
            Step::Limit { scope, limits, eases: true } => eased.push((scope.clone(), *limits)),
            Step::Limit { scope, limits, .. } => tightened.push((scope.clone(), *limits)),
            step => changes.extend(
                topic_change(step).filter(|it| is_limitable(it.0)).map(|it| (index, it.0, it.1)),
            ),
        }
    }
    let mut warnings = Vec::new();
    let (found, parts) = match decide(admin, &eased, &changes).await {
        // Format level 8 has no such dry run. The real run then checks the sums and the eased limits.
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            changes.retain(|(_, name, _)| eased.iter().any(|it| it.0.covers(name)));
            tightened.clear();
            warnings.extend(changes.iter().filter(|it| refusals.contains_key(&it.0)).map(|it| {
                plan.changes[it.0].problem(
                    "it breaks a present limit; until the upgrade is finalised, only the real run checks the eased one",
                )
            }));
            (Refusals::new(), 1)
        }
        decided => decided?,
    };
    for (index, ..) in &changes {
        refusals.remove(index);
    }
    refusals.extend(found);
    warnings.extend((parts > 1).then(|| {
        format!(
            "the topics were validated in {parts} parts; only the real run adds up their partitions"
        )
    }));
    changes.retain(|(index, name, _)| {
        !refusals.contains_key(index) && tightened.iter().any(|it| it.0.covers(name))
    });
    for (index, refusal) in decide(admin, &[eased, tightened].concat(), &changes).await?.0 {
        let problem = format!("it breaks a limit that is set afterwards: {}", refusal.message);
        warnings.push(plan.changes[index].problem(&problem));
    }
    let deletes = plan.changes.iter().any(|it| matches!(it.step, Step::DeleteTopic(_)));
    if deletes && refusals.values().any(is_limit_refusal) {
        let order =
            "topics are pruned last, so their partitions still count; prune them in an earlier run";
        warnings.push(order.to_owned());
    }
    plan.warnings.extend(warnings);
    Ok(())
}

/// Returns the refusals of `changes` under `limits`, and the number of requests that this took.
async fn decide(
    admin: &Admin,
    limits: &[(Scope, Limits)],
    mut changes: &[Indexed<'_>],
) -> Result<(Refusals, usize), Error> {
    let (mut refusals, mut parts) = (Refusals::new(), 0);
    while !changes.is_empty() {
        let asked = changes.iter().take(CHANGES_MAX).map(|it| it.2.clone());
        let request = DryRun { limits: limits.to_vec(), changes: asked.collect() };
        let reply = Box::pin(admin.call_controller(request.to_request())).await?;
        let verdicts = DryRun::read_reply(&reply)?;
        let decided;
        (decided, changes) = changes.split_at(verdicts.len().clamp(1, changes.len()));
        refusals.extend(decided.iter().zip(verdicts).filter_map(|(it, v)| Some((it.0, v?.into()))));
        parts += 1;
    }
    Ok((refusals, parts))
}
