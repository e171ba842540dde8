//! Reviews the deletion of SCRAM users.

use std::collections::BTreeSet;

use super::victims::Activity;
use super::{TIMEOUT, listed, within};
use crate::ClusterService;
use crate::metadata::link::Setting;
use crate::metadata::roles::{Roles, restricting_roles};
use crate::metadata::security::{AclBinding, AclFilter, QuotaEntity, QuotaName, ScramMechanism};
use crate::service::review::{Concern, Review};
use crate::service::wording::sentence;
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
        keeps_roles: bool,
    ) -> Vec<Review> {
        let forget = |remains: &mut Remains| remains.roles.retain(|_, _| !keeps_roles);
        self.review_user_deletion_with(context, names, mechanism, login, &forget).await
    }

    /// As [`Self::review_user_deletion`]. `forget` takes away what the same change removes besides.
    pub async fn review_user_deletion_with(
        &self,
        context: &RequestContext,
        names: &[&str],
        mechanism: Option<ScramMechanism>,
        login: Option<(&str, ScramMechanism)>,
        forget: &(dyn Fn(&mut Remains) + Sync),
    ) -> Vec<Review> {
        let own = match &self.source {
            Source::Local { .. } => context.principal().as_str().strip_prefix("User:"),
            Source::Remote(_) => {
                login.filter(|it| mechanism.is_none_or(|only| only == it.1)).map(|it| it.0)
            }
        };
        let mut remains = match mechanism {
            None => Box::pin(self.remains(context)).await,
            Some(_) => Remains::default(),
        };
        forget(&mut remains);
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
            review.add(Concern::Warning, remains.of(name));
            review
        };
        names.iter().map(review).collect()
    }

    async fn remains(&self, context: &RequestContext) -> Remains {
        let acls = async {
            match self.list_acls(context, &[AclFilter::ANY]).await {
                Err(error) if error.lacks_security() => Ok(Vec::new()),
                listed => listed,
            }
        };
        let tokens = async {
            let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
            Ok(admin
                .describe_tokens()
                .await?
                .into_iter()
                .flat_map(|it| [it.0.owner, it.0.requester])
                .collect())
        };
        let (acls, roles, quotas, token_owners) = tokio::join!(
            within(TIMEOUT, acls),
            within(TIMEOUT, self.roles(context)),
            within(TIMEOUT, self.stored_quotas(context)),
            within(TIMEOUT, tokens),
        );
        Remains {
            is_partial: acls.is_none() || roles.is_none() || quotas.is_none(),
            acls: acls.unwrap_or_default(),
            roles: roles.unwrap_or_default(),
            quotas: quotas.unwrap_or_default().into_keys().collect(),
            token_owners: token_owners.unwrap_or_default(),
        }
    }
}

/// All that can name a user, besides its credentials.
#[derive(Default)]
pub struct Remains {
    pub acls: Vec<AclBinding>,
    pub roles: Roles,
    pub quotas: Vec<QuotaEntity>,
    token_owners: Vec<String>,
    is_partial: bool,
}

impl Remains {
    /// Names what goes with the user `name`, and what a later user of that name would inherit.
    fn of(&self, name: &str) -> Vec<String> {
        let principal = format!("User:{name}");
        let (quoted, mut texts) = (shell_quote(&principal), Vec::new());
        let acls =
            Vec::from_iter(self.acls.iter().filter(|it| it.principal == principal).map(sentence));
        if !acls.is_empty() {
            let acls = listed(acls, "; ");
            texts.push(format!(
                "the ACLs of {name} stay until `kontiki acl remove --user {quoted}`: {acls}"
            ));
        }
        let restricting = restricting_roles(self.acls.iter().cloned());
        let roles =
            self.roles.iter().filter(|it| it.1.contains(&principal) && !restricting.contains(it.0));
        let roles = Vec::from_iter(roles.map(|it| it.0.clone()));
        if !roles.is_empty() {
            let roles = listed(roles, ", ");
            texts.push(format!("{name} leaves these roles: {roles}"));
        }
        let quotas = self
            .quotas
            .iter()
            .filter(|it| it.user.as_ref().and_then(QuotaName::name) == Some(name));
        let quotas = Vec::from_iter(quotas.map(|it| Setting::Quota(it.clone()).to_string()));
        if !quotas.is_empty() {
            texts.push(format!(
                "the quotas of {name} stay until `kontiki quota delete`: {}",
                listed(quotas, "; ")
            ));
        }
        if self.token_owners.contains(&principal) {
            texts.push(format!("the delegation tokens of {name} expire"));
        }
        if self.is_partial {
            texts.push(format!(
                "not all ACLs, roles and quotas could be checked; the ACLs and quotas of {name} stay"
            ));
        }
        texts
    }
}
