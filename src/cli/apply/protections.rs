//! The `protections` section of `kontiki apply`. It only adds protections, also with `--prune`.

use std::collections::BTreeMap;

use super::file::{At, Line, Protection};
use super::manifest::at;
use super::plan::{Action, Change, Plan};
use super::prefix::Prefix;
use super::steps::Step;
use super::{Options, Target};
use crate::client::{Admin, Error};
use crate::cluster::protections::scopes;
use crate::controller::protection::{ChangeProtection, check_scope};
use crate::metadata::protection::Scope;

pub(super) fn read(line: Line, entry: Protection) -> Result<(Scope, ()), String> {
    let scope = Scope::one_of(entry.topic, entry.prefix)
        .ok_or_else(|| at(line, "a protection needs either topic or prefix"))?;
    check_scope(&scope).map_err(|refusal| at(line, refusal.message))?;
    Ok((scope, ()))
}

pub(super) async fn export(admin: &Admin, prefix: &Prefix) -> Result<Vec<At<Protection>>, Error> {
    let present = scopes(admin).await?.into_iter().filter(|it| prefix.has_scope(it));
    let entries = present.map(|scope| match scope {
        Scope::Topic(name) => Protection { topic: Some(name), prefix: None },
        Scope::Prefix(prefix) => Protection { topic: None, prefix: Some(prefix) },
    });
    Ok(entries.map(At::from).collect())
}

/// Adds the missing protections to `plan`, which must have the changes of topics already.
pub(super) async fn plan(
    target: &Target,
    wanted: &BTreeMap<Scope, At<()>>,
    options: &Options,
    plan: &mut Plan,
) -> Result<(), Error> {
    let present = scopes(&target.admin).await?;
    let unwanted = present.iter().filter(|it| !wanted.contains_key(it));
    for scope in unwanted.filter(|scope| options.prunes_entry(|it| it.has_scope(scope))) {
        let command = scope.lifting_command();
        plan.warnings.push(format!("{scope} stays protected; only `{command}` ends that"));
    }
    for (scope, At { line, .. }) in wanted.iter().filter(|it| present.binary_search(it.0).is_err())
    {
        let mut is_new_topic = false;
        for change in &plan.changes {
            match &change.step {
                Step::CreateTopic(it) => is_new_topic |= scope.covers(&it.name),
                Step::DeleteTopic(name) if scope.covers(name) => {
                    let problem = format!("this protects topic {name}, which --prune would delete");
                    plan.problems.push(at(*line, problem));
                }
                _ => {}
            }
        }
        if let Scope::Prefix(_) = scope
            && !is_new_topic
            && !target.admin.refresh().await?.topics.keys().any(|it| scope.covers(it))
        {
            plan.warnings.push(at(*line, format!("no topic has the {scope} yet")));
        }
        plan.changes.push(Change {
            action: Action::Create,
            subject: format!("protection of {scope}"),
            details: Vec::new(),
            line: Some(*line),
            step: Step::Protect { scope: scope.clone(), is_new_topic },
        });
    }
    Ok(())
}

pub(super) async fn send(
    Target { service, context, .. }: &Target,
    scope: &Scope,
    is_new_topic: bool,
    dry_run: bool,
) -> Result<(), Error> {
    let scope = match scope {
        // A name is refused until its topic exists.
        Scope::Topic(name) if dry_run && is_new_topic => Scope::Prefix(name.clone()),
        scope => scope.clone(),
    };
    let request = ChangeProtection { scope, is_protected: true, dry_run };
    service.change_protection(context, request).await.map(drop)
}
