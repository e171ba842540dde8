//! Fails over a link: makes its mirrors writable at once, and reports every known
//! difference from the source.

use super::cut_over::{CutOverReport, CutOverRequest, judge_sync};
use super::views::{missing_start, skipped_work, summarised};
use crate::broker::link::status::LinkStatus;
use crate::controller::link::topic_flags;
use crate::metadata::link::MirrorState;
use crate::service::{AclOperation, RequestContext};
use crate::{ClusterService, Result};

/// Warnings about how this cluster may differ from the source, based on the link
/// coordinator's last sync.
fn differences(status: &LinkStatus, request: &CutOverRequest) -> Vec<String> {
    let mut found = Vec::from_iter(skipped_work(status));
    if status.is_cut_over {
        return found;
    }
    let mut sync = status.sync.clone().unwrap_or_default();
    if status.is_paused {
        found.push(
            "the link is paused, so its topics, configs, ACLs and group offsets may be old"
                .to_owned(),
        );
    } else if let Some((_, reason)) = sync.offsets_held_by.take() {
        found.push(format!("group offsets here are old or missing, because {reason}"));
    } else if status.options.syncs_offsets && sync.offsets_read_ms.is_none() {
        found.push("the age of the group offsets here is unknown".to_owned());
    }
    if sync.source_problem.take().is_none() && status.sync.is_some() && request.dry_run {
        found.push(format!("the source is alive, and clients can still write there; `kontiki link promote {}{}` cuts over without loss", request.link, topic_flags(&request.topics)));
    }
    let (problems, remarks) = judge_sync(&sync, &request.topics);
    [found, problems, remarks].concat()
}

impl ClusterService {
    /// Makes mirrors writable at once, without contacting the source. Records that are not copied
    /// yet remain only at the source.
    pub async fn fail_over_link(
        &self,
        context: &RequestContext,
        request: &CutOverRequest,
    ) -> Result<CutOverReport> {
        let calls = self.link_calls(context, AclOperation::Alter, &request.link).await?;
        let status = calls.status().await?;
        let topics = status.choose(&request.topics)?;
        let mut report = match request.dry_run {
            true => CutOverReport::of(request, &status, &topics),
            false => {
                self.stop_mirrors(
                    context,
                    calls,
                    request,
                    if request.topics.is_empty() { &[] } else { &topics },
                )
                .await?
            }
        };
        let mut warnings = Vec::new();
        for (it, before) in report.partitions.iter().map(|it| {
            let before = status.mirrors.binary_search_by(|known| {
                (&*known.name.topic, known.name.partition).cmp(&(&it.topic, it.partition))
            });
            (it, before.ok().map(|index| &status.mirrors[index]))
        }) {
            let failed = before.filter(|it| it.state == MirrorState::Failed);
            let failure = failed.and_then(|it| it.failure.as_ref());
            warnings.extend(
                failure.map(|cause| (it.name(), format!("the mirror had failed: {cause}"))),
            );
            let end = it.cut_over_offset.or(it.end_offset);
            match it.source_end_offset.max(before.and_then(|it| it.source_end)).zip(end) {
                Some((source, end)) if source > end => {
                    warnings.push((
                        it.name(),
                        format!(
                            "the source had {} more offsets when it last answered",
                            source - end
                        ),
                    ));
                }
                None if before.is_some_and(|it| it.state.follows()) && failed.is_none() => {
                    warnings.push((
                        it.name(),
                        "its lag is unknown, so it may lack any number of records".to_owned(),
                    ));
                }
                _ => {}
            }
            let missing =
                before.and_then(|it| missing_start(it, it.leader.as_ref()?.progress.source_start?));
            warnings.extend(missing.map(|text| (it.name(), text)));
            warnings.extend((it.skipped_offsets > 0).then(|| {
                (
                    it.name(),
                    format!(
                        "the source deleted {} offsets before they were copied",
                        it.skipped_offsets
                    ),
                )
            }));
            for aborted in &it.aborted_transactions {
                let text = format!(
                    "aborted the open transaction of producer {} from offset {}",
                    aborted.producer_id, aborted.first_offset
                );
                warnings.push((it.name(), text));
            }
            let open = before
                .and_then(|it| it.leader.as_ref())
                .filter(|it| request.dry_run && it.last_stable < it.high_watermark);
            warnings.extend(open.map(|open| {
                (
                    it.name(),
                    format!(
                        "the open transaction from offset {} would be aborted",
                        open.last_stable
                    ),
                )
            }));
        }
        report.warnings = summarised(warnings);
        report.warnings.extend(differences(&status, request));
        Ok(report)
    }
}
