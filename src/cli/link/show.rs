//! Formats cluster links, mirrors and the results of `kontiki link` commands as text.

use std::fmt::Display;

use crate::cli::output::{count, escape, or_unknown, table};
use crate::cluster::links::create::LinkPlan;
use crate::cluster::links::cut_over::CutOverReport;
use crate::cluster::links::rollback::Rollback;
use crate::cluster::links::verify::Verification;
use crate::cluster::links::views::{LinkView, MirrorView};
use crate::metadata::link::{LinkOptions, MirrorState};
use crate::types::units::Size;

const BAR_WIDTH: usize = 20;

fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| it.to_string())
}

fn seconds(ms: i64) -> String {
    format!("{}.{} s", ms / 1000, ms % 1000 / 100)
}

/// Renders a progress bar with a percentage, which reaches 100% only if the lag is 0.
fn bar(copied: i64, lag: Option<i64>) -> String {
    let Some(lag) = lag else { return "unknown".to_owned() };
    let percent = if lag == 0 {
        100
    } else {
        i128::from(copied) * 100 / (i128::from(copied) + i128::from(lag))
    };
    let filled = usize::try_from(percent).unwrap_or(0) * BAR_WIDTH / 100;
    format!("[{:.<BAR_WIDTH$}] {percent}%", "#".repeat(filled))
}

fn listed(heading: &str, lines: &[String]) -> String {
    let lines: String = lines.iter().map(|line| format!("\n  {}", escape(line))).collect();
    if lines.is_empty() { lines } else { format!("\n\n{heading}:{lines}") }
}

/// Formats the first line of a link command's result, such as "Paused 2 topics of link old". If
/// `patterns` is empty, the command applied to the whole link.
pub(super) fn done(
    dry_run: bool,
    (verb, past): (&str, &str),
    link: &LinkView,
    patterns: &[String],
) -> String {
    let topics = link
        .mirrors
        .iter()
        .filter(|it| it.partition == 0 && LinkOptions::selects(patterns, &it.topic))
        .count();
    let part =
        if patterns.is_empty() { String::new() } else { format!("{} of ", count(topics, "topic")) };
    let verb = if dry_run { format!("Would {verb}") } else { past.to_owned() };
    format!("{verb} {part}link {}.\n\n", link.name)
}

pub(super) fn links(links: &[LinkView]) -> String {
    if links.is_empty() {
        return "No links. Create one with `kontiki link create NAME --source HOST:PORT`."
            .to_owned();
    }
    let rows = links.iter().map(|it| {
        [
            it.name.clone(),
            it.source.clone(),
            it.state.name().to_owned(),
            it.topic_count.to_string(),
            or_unknown(it.lag),
            bar(it.copied, it.lag),
            it.problems.len().to_string(),
        ]
    });
    table(["name", "source", "state", "topics", "lag", "progress", "problems"], rows)
}

pub(super) fn link(link: &LinkView, by_partition: bool) -> String {
    let patterns =
        |list: &[String]| if list.is_empty() { "all".to_owned() } else { list.join(", ") };
    let except = |list: &[String]| {
        if list.is_empty() { String::new() } else { format!(" except {}", list.join(", ")) }
    };
    let age = link
        .group_offsets_age_ms
        .map(|ms| format!("{} copied {} ago", count(link.group_count, "group"), seconds(ms)));
    let held =
        link.group_offsets_held_by.as_ref().map(|reason| format!("; newer offsets wait: {reason}"));
    let is_copying = link.mirrors.iter().any(|it| it.lag_ms.is_some());
    let behind = is_copying.then(|| format!(", {}", seconds(link.lag_ms)));
    let defaults = LinkOptions::default().settings();
    let settings = link.configs.iter().filter(|(key, value)| defaults.get(*key) != Some(value));
    let settings = Vec::from_iter(settings.map(|(key, value)| format!("{key}={value}"))).join(", ");
    let fields = [
        ("Link", link.name.clone()),
        (
            "Source",
            format!(
                "{} ({}, cluster {})",
                link.source, link.security_protocol, link.source_cluster_id
            ),
        ),
        ("State", link.state.name().to_owned()),
        ("Progress", bar(link.copied, link.lag)),
        ("Lag", format!("{} offsets{}", or_unknown(link.lag), behind.unwrap_or_default())),
        ("Topics", patterns(&link.topics) + &except(&link.exclude_topics)),
        (
            "Groups",
            format!(
                "{}; {}{}",
                patterns(&link.groups) + &except(&link.exclude_groups),
                age.as_deref().unwrap_or("not copied yet"),
                held.unwrap_or_default()
            ),
        ),
        ("Settings", if settings.is_empty() { "defaults".to_owned() } else { settings }),
    ];
    let head: String =
        fields.iter().map(|(name, value)| format!("{name:<10}{}\n", escape(value))).collect();
    let mirrors = match by_partition {
        true => partitions(link.mirrors.iter().map(|it| (link.name.as_str(), it))),
        false => topics(&link.mirrors),
    };
    format!(
        "{head}\n{mirrors}{}{}",
        listed("Problems", &link.problems),
        listed("Warnings", &link.warnings)
    )
}

pub(super) fn topics(mirrors: &[MirrorView]) -> String {
    let rows = mirrors.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| {
        let lag = of_topic.iter().try_fold(0_i64, |sum, it| Some(sum.saturating_add(it.lag?)));
        let copied = of_topic.iter().filter_map(|it| {
            Some((it.cut_over_offset.or(it.end_offset)? - it.start_offset?).max(0))
        });
        let state = of_topic.iter().map(|it| it.state).min().unwrap_or(MirrorState::Active);
        let progress = bar(copied.fold(0, i64::saturating_add), lag);
        [
            of_topic[0].topic.clone(),
            of_topic.len().to_string(),
            state.name().to_owned(),
            or_unknown(lag),
            progress,
        ]
    });
    table(["topic", "partitions", "state", "lag", "progress"], rows)
}

pub(super) fn partitions<'a>(mirrors: impl Iterator<Item = (&'a str, &'a MirrorView)>) -> String {
    let rows = mirrors.map(|(link, it)| {
        [
            link.to_owned(),
            it.topic.clone(),
            it.partition.to_string(),
            it.state.name().to_owned(),
            or_unknown(it.start_offset),
            or_unknown(it.end_offset),
            or_unknown(it.source_end_offset),
            or_unknown(it.lag),
            or_dash(it.cut_over_offset),
        ]
    });
    table(
        ["link", "topic", "partition", "state", "start", "end", "source end", "lag", "cut-over"],
        rows,
    )
}

/// Formats the plan of a new link. `place` is the address of the cluster that gets the link, or
/// empty for this cluster.
pub(super) fn plan(plan: &LinkPlan, place: &str) -> String {
    let verb = match plan {
        LinkPlan { dry_run: false, .. } => "Created",
        LinkPlan { problems, .. } if problems.is_empty() => "Would create",
        LinkPlan { .. } => "Cannot create",
    };
    let at = if place.is_empty() { String::new() } else { format!(" at {place}") };
    let size = |bytes: Option<u64>| or_unknown(bytes.map(Size));
    let head = format!(
        "{verb} link {}{at}, mirroring {}: {}, {}, {}.\nSpace for all replicas: {}; free: {}.",
        plan.name,
        plan.source,
        count(plan.topics.len(), "topic"),
        count(plan.group_count, "group"),
        count(plan.acl_count, "ACL"),
        size(plan.bytes_needed),
        size(plan.bytes_free),
    );
    let rows = plan.topics.iter().map(|it| {
        [it.name.clone(), it.partitions.to_string(), size(it.bytes), it.action.to_owned()]
    });
    let next = match plan.dry_run || !place.is_empty() {
        true => String::new(),
        false => format!("\n\nFollow the copy with `kontiki link describe {} --wait`.", plan.name),
    };
    format!(
        "{head}\n\n{}{}{next}",
        table(["topic", "partitions", "size", "action"], rows),
        listed("Problems", &plan.problems)
    )
}

pub(super) fn cut_over(report: &CutOverReport, verb: &str, past: &str) -> String {
    let what = format!("{} of link {}", count(report.topics.len(), "topic"), report.link);
    let head = match report {
        CutOverReport { dry_run: false, .. } => {
            format!("{past} {what}. Clients can write here now.")
        }
        CutOverReport { problems, .. } if problems.is_empty() => format!("Would {verb} {what}."),
        CutOverReport { .. } => format!("Cannot {verb} {what} yet."),
    };
    format!("{head}\n\n{}{}", topics(&report.partitions), listed("Waiting for", &report.problems))
}

pub(super) fn rollback(report: &Rollback) -> String {
    if report.partitions.is_empty() {
        let verb = if report.dry_run { "would be" } else { "is" };
        return format!(
            "No topic of link {} is cut over. Any fence that it set at the source {verb} lifted.",
            report.link
        );
    }
    let records: i64 = report.partitions.iter().map(|it| it.records).sum();
    let what = format!(
        "{} and {}",
        count(records.try_into().unwrap_or(usize::MAX), "record"),
        count(report.groups.len(), "group")
    );
    let head = match report.dry_run {
        true => format!(
            "Would take {what} back to the source: {}, in about {} s.",
            Size(report.partitions.iter().map(|it| it.bytes).sum()),
            report.estimated_seconds
        ),
        false => format!(
            "Took {what} back to the source. Clients can write there now; the topics here are \
             read-only."
        ),
    };
    let rows = report.partitions.iter().map(|it| {
        let offsets = if it.same_offsets { "same" } else { "translated" };
        [
            it.topic.clone(),
            it.partition.to_string(),
            it.cut_over_offset.to_string(),
            it.records.to_string(),
            offsets.to_owned(),
        ]
    });
    format!("{head}\n\n{}", table(["topic", "partition", "cut-over", "records", "offsets"], rows))
}

pub(super) fn verification(found: &Verification) -> String {
    let differing = found.partitions.iter().filter_map(|it| {
        Some(format!("{}-{}: {}", it.topic, it.partition, it.difference.as_ref()?))
    });
    let size = Size(found.partitions.iter().map(|it| it.bytes).sum());
    let verdict = if found.equal { "no difference" } else { "NOT EQUAL" };
    format!(
        "Compared {} of link {} with the source ({size}): {verdict}.{}{}",
        count(found.partitions.len(), "partition"),
        found.link,
        listed("Differences", &Vec::from_iter(differing)),
        listed("Not compared", &found.problems),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_full_only_without_lag() {
        assert_eq!(bar(0, Some(0)), "[####################] 100%");
        assert_eq!(bar(1, Some(3)), "[#####...............] 25%");
        assert_eq!(bar(i64::MAX, Some(1)), "[###################.] 99%");
        assert_eq!(bar(5, None), "unknown");
    }
}
