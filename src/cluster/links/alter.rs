//! Alters a cluster link. A changed selection of topics or groups is checked against the source in
//! the same way as for a new link.

use std::collections::BTreeMap;

use super::create::{LinkSettings, invalid};
use super::logs::is_passing;
use super::views::{LinkView, summarised};
use super::{Calls, cut_over, refusal};
use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::Subject;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::metadata::link::Start;
use crate::service::{AclOperation, RequestContext};
use crate::{ClusterService, Result};

/// Describes the records that the mirrors would delete if they followed the source's log start offset
/// (`mirror.retention=source`).
async fn deletions(calls: Calls<'_>, status: &LinkStatus) -> Result<Vec<String>> {
    let topics = cut_over::following(status, &status.choose(&[])?);
    let ends = calls.ends(&topics).await?;
    Ok(summarised(status.mirrors_of(&topics).filter_map(|it| {
        let text = match (&it.leader, ends.get(&it.name)) {
            (Some(here), Some(Ok(source))) if here.start >= source.start => return None,
            (Some(here), Some(Ok(source))) => format!(
                "deletes offsets {} to {}, which only this cluster has",
                here.start, source.start
            ),
            _ => "may delete records, and its start cannot be compared now".to_owned(),
        };
        Some((it.name.to_string(), format!("mirror.retention=source {text}")))
    })))
}

impl ClusterService {
    /// Alters a link's settings. A new source address must come with the credentials again, so that
    /// stored ones cannot be sent to another host.
    pub async fn alter_link(
        &self,
        context: &RequestContext,
        name: &str,
        settings: LinkSettings,
        dry_run: bool,
    ) -> Result<LinkView> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        let (mut status, mut warnings) = (calls.status().await?, Vec::new());
        if settings.source.is_some()
            && settings.source_config.is_none()
            && status.security_protocol != "PLAINTEXT"
        {
            return Err(invalid(
                "give the source's client properties again together with its new address",
            ));
        }
        let (before, selects, accepts_loss) =
            (status.options.clone(), settings.topics.is_some(), settings.accept_loss);
        let mut access = settings.apply(&mut status.options, &mut warnings)?;
        if let Some(access) = &mut access {
            if access.bootstrap.is_empty() {
                access.bootstrap =
                    status.servers.split(',').filter_map(|it| it.parse().ok()).collect();
            }
            let inspect = InspectSource::new(access.clone(), None);
            let (found, known) =
                (calls.inspect(&inspect).await?.cluster_id, &status.source_cluster_id);
            if found != *known {
                return Err(invalid(format!(
                    "{} is cluster {found}, and the link's source is {known}",
                    access.servers()
                )));
            }
            status.servers = access.servers();
        }
        let (options, mut problems) = (status.options.clone(), Vec::new());
        let added = Some(options.added.clone()).filter(|it| *it != before.added);
        let mut starts = BTreeMap::new();
        if selects
            || added.is_some()
            || (&options.excluded_topics, &options.groups)
                != (&before.excluded_topics, &before.groups)
        {
            let call = InspectSource {
                link: Some(name.to_owned()),
                selects,
                ..InspectSource::new(access.clone().unwrap_or_default(), Some(options.clone()))
            };
            let Inspection { topics, notes, adopted, .. } = match calls.inspect(&call).await {
                Err(error) if !selects && is_passing(&error) => {
                    warnings.push(format!("the change was not compared with the source: {error}"));
                    Inspection::default()
                }
                found => found?,
            };
            // An older problem must not block the change that solves another.
            let is_old = |subject: &Subject| match subject {
                Subject::Topic(name) => before.has_topic(name) && !selects,
                Subject::Group(name) => before.has_group(name),
                Subject::Link => false,
            };
            for note in notes {
                let is_known =
                    is_old(&note.subject) || status.sync.iter().any(|it| it.notes.contains(&note));
                (if note.is_problem && !is_known { &mut problems } else { &mut warnings })
                    .push(note.to_string());
            }
            starts.extend(
                topics
                    .into_iter()
                    .filter(|_| selects)
                    .map(|it| (it.name, Start::New))
                    .chain(adopted),
            );
        }
        if options.follows_start && !before.follows_start {
            let deleted = deletions(calls, &status).await?;
            match accepts_loss {
                true => warnings.extend(deleted),
                false => problems.extend(
                    deleted.into_iter().map(|it| it + "; pass --accept-loss to allow that"),
                ),
            }
        }
        if !problems.is_empty() {
            return Err(refusal(&format!("link {name} was not changed"), &problems));
        }
        let new = Vec::from_iter(starts.keys().cloned());
        let change = LinkChange::Alter { access, options: options.clone() };
        let mut request = ChangeLink::new(name, change, dry_run).with_options(added);
        request.starts = starts;
        self.change_link(context, request).await?;
        if dry_run {
            warnings.extend(new.iter().map(|it| format!("topic {it} would become a mirror")));
        } else if !new.is_empty() && !status.is_paused {
            problems = calls.await_topics(&new).await?;
        }
        if !problems.is_empty() {
            return Err(refusal(
                &format!("link {name} was changed, and keeps trying to create its topics"),
                &problems,
            ));
        }
        let mut view = LinkView::of(&if dry_run { status } else { calls.status().await? });
        warnings.retain(|it| !view.warnings.contains(it) && !view.problems.contains(it));
        let deselected = view
            .mirrors
            .iter()
            .filter(|it| it.partition == 0 && it.state.follows() && !options.has_topic(&it.topic));
        warnings.extend(deselected.map(|it| format!("topic {} is no longer selected, and stays a mirror until it is cut over or deleted", it.topic)));
        view.warnings.splice(..0, warnings);
        Ok(view)
    }
}
