//! Reviews the deletion of SCRAM users.

use std::collections::BTreeSet;

use super::victims::Activity;
use super::{TIMEOUT, listed, within};
use crate::ClusterService;
use crate::metadata::security::ScramMechanism;
use crate::service::review::{Concern, Review};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::source::Source;
use crate::types::text::shell_quote;

impl ClusterService {
    /// Reviews the deletion of each user in `names`, or of its credential for `mechanism`. `login` is the SCRAM user and
    /// mechanism of a command; a node takes the caller from `context`.
    pub async fn review_user_deletion(
        &self,
        context: &RequestContext,
        names: &[&str],
        mechanism: Option<ScramMechanism>,
        login: Option<(&str, ScramMechanism)>,
    ) -> Vec<Review> {
        let own = match &self.source {
            Source::Local { .. } => context.principal().as_str().strip_prefix("User:"),
            Source::Remote(_) => {
                login.filter(|it| mechanism.is_none_or(|only| only == it.1)).map(|it| it.0)
            }
        };
        let mut settings = None;
        if mechanism.is_none()
            && self.policy.allows(context, AclOperation::DescribeConfigs, Resource::Cluster)
        {
            settings =
                within(TIMEOUT, async { Ok(self.widest_settings(context).await) }).await.flatten();
        }
        let (activities, gap) = Box::pin(self.activities(context)).await;
        let review = |name: &&str| {
            let mut review = Review::default();
            review.add(
                Concern::Lockout,
                (own == Some(name)).then(|| {
                    format!("{name} is your own user, so the deletion would lock you out")
                }),
            );
            let own_activities =
                activities.iter().filter(|it| it.principal.strip_prefix("User:") == Some(name));
            let deeds = Vec::from_iter(BTreeSet::from_iter(own_activities.map(Activity::deed)));
            review.add(
                Concern::Warning,
                (!deeds.is_empty())
                    .then(|| format!("{name} is in use: it {}", listed(deeds, ", "))),
            );
            review.add(Concern::Warning, gap.clone());
            let remedy = match &settings {
                _ if mechanism.is_some() => String::new(),
                // With that setting, an ACL on every resource would also shut out all other users.
                Some(it) if !it.allow_if_no_acl && !it.is_super_user(&format!("User:{name}")) => {
                    format!(
                        "; to stop them now, run: kontiki acl add --user {} --deny --operation all --cluster --topic '*' --group '*' --transactional-id '*'",
                        shell_quote(&format!("User:{name}"))
                    )
                }
                _ => "; a rolling restart of the brokers closes them".to_owned(),
            };
            review.add(
                Concern::Warning,
                [format!("the open connections of {name} stay logged in{remedy}")],
            );
            review
        };
        names.iter().map(review).collect()
    }
}
