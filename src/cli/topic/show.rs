//! `kontiki topic list` and `kontiki topic describe`.

use std::collections::BTreeSet;

use crate::cli::error::Failure;
use crate::cli::output::{escape, nodes, or_unknown, table, warn};
use crate::cli::session::Session;
use crate::cluster::topics::TopicDescription;
use crate::service::inventory::{PartitionView, TopicDetail, TopicSummary};
use crate::service::inventory::{TopicConsumers, TopicContents};
use crate::types::units::{Size, with_unit};

pub(super) async fn list(session: &Session) -> Result<(), Failure> {
    session.warn_if_stale().await;
    let mut topics = session.service.list_topics(&session.context).await?;
    let summaries = topics.iter_mut().map(|it| &mut it.summary).collect();
    session.service.add_contents(summaries).await;
    session.output.print(&topics, || {
        warn_of_unknown(topics.iter().map(|it| &it.summary));
        let heading = [
            "name",
            "partitions",
            "replicas",
            "under-replicated",
            "records",
            "size",
            "in",
            "out",
            "",
        ];
        table(heading, topics.iter().map(|it| topic_row(&it.summary)))
    })
}

pub(super) async fn describe(session: &Session, names: &[String]) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    session.warn_if_stale().await;
    let mut topics = Vec::new();
    for name in names {
        topics.push(service.describe_topic(context, name).await?);
    }
    let details = topics.iter_mut().map(|it| &mut it.detail).collect();
    service.add_details(context, details, true).await;
    output.print(&topics, || {
        warn_of_unknown(topics.iter().map(|it| &it.detail.summary));
        topics.iter().map(topic_text).collect::<Vec<_>>().join("\n\n")
    })
}

fn warn_of_unknown<'a>(topics: impl Iterator<Item = &'a TopicSummary>) {
    warn(topics.filter_map(|it| it.contents.as_ref()?.unknown.as_ref()).collect::<BTreeSet<_>>());
}

fn topic_row(topic: &TopicSummary) -> [String; 9] {
    let unknown = TopicContents::default();
    let contents = topic.contents.as_ref().unwrap_or(&unknown);
    let remote = contents.remote_bytes.map(|it| format!("{} in the bucket", Size(it)));
    let mirror = topic.mirrored_by.as_ref().map(|link| format!("mirror of link {link}"));
    let protected = (!topic.protected_by.is_empty()).then(|| "protected".to_owned());
    [
        topic.name.clone(),
        topic.partition_count.to_string(),
        topic.factor_text(),
        topic.under_replicated_partitions.to_string(),
        records(contents.record_count, contents),
        or_unknown(contents.size_bytes.map(Size)),
        rate(contents.produced_bytes_per_second),
        rate(contents.fetched_bytes_per_second),
        Vec::from_iter(remote.into_iter().chain(mirror).chain(protected)).join(", "),
    ]
}

fn records(count: Option<i64>, topic: &TopicContents) -> String {
    match count {
        Some(count @ 1..) if !topic.overcounts.is_empty() => format!("<={count}"),
        _ => or_unknown(count),
    }
}

fn rate(bytes_per_second: Option<u64>) -> String {
    or_unknown(bytes_per_second.map(|it| format!("{}/s", Size(it))))
}

fn topic_text(topic: &TopicDescription) -> String {
    let TopicDetail { summary, partitions, consumers } = &topic.detail;
    let unknown = TopicContents::default();
    let contents = summary.contents.as_ref().unwrap_or(&unknown);
    let basis = match (contents.record_count, contents.overcounts.join(" and ").as_str()) {
        (None, _) => String::new(),
        (_, "") => " (end minus start offsets)".to_owned(),
        (_, reasons) => format!(" (end minus start offsets; fewer with {reasons})"),
    };
    let record_rate = contents.produced_records_per_second.map(|it| format!(", {it:.1} records/s"));
    let mut facts = vec![
        format!("topic    {}", summary.name),
        format!("id       {}", summary.id),
        format!("configs  {}", configs_text(topic)),
        format!("records  {}{basis}", records(contents.record_count, contents)),
        format!(
            "size     {}{}",
            or_unknown(contents.size_bytes.map(|it| format!("{} per copy", Size(it)))),
            contents
                .remote_bytes
                .map(|it| format!(", {} in the bucket", Size(it)))
                .unwrap_or_default()
        ),
        format!(
            "in       {}{}",
            rate(contents.produced_bytes_per_second),
            record_rate.unwrap_or_default()
        ),
        format!("out      {}", rate(contents.fetched_bytes_per_second)),
    ];
    if !summary.protected_by.is_empty() {
        let scopes = Vec::from_iter(summary.protected_by.iter().map(ToString::to_string));
        facts.insert(2, format!("protect  {}", scopes.join(", ")));
    }
    if let Some(link) = &summary.mirrored_by {
        facts.insert(2, format!("mirror   of link {link}; read-only"));
    }
    let heading = [
        "partition",
        "leader",
        "epoch",
        "replicas",
        "isr",
        "elr",
        "start",
        "end",
        "records",
        "size",
    ];
    let rows = partitions.iter().map(|it| partition_row(it, contents));
    let mut sections = vec![facts.join("\n"), table(heading, rows)];
    sections.extend(summary.last_use.iter().flat_map(super::last_use::sections));
    sections.extend(consumers.iter().flat_map(consumer_sections));
    sections.join("\n\n")
}

fn configs_text(topic: &TopicDescription) -> String {
    let configs = topic.configs.iter().map(|(key, value)| match with_unit(key, value) {
        Some(shown) => format!("{key}={value} ({shown})"),
        None => format!("{key}={value}"),
    });
    match topic.configs_hidden {
        Some(reason) => format!("not shown: {reason}"),
        None if topic.configs.is_empty() => "all default".to_owned(),
        None => escape(&configs.collect::<Vec<_>>().join(" ")),
    }
}

fn partition_row(partition: &PartitionView, topic: &TopicContents) -> [String; 10] {
    let contents = partition.contents.unwrap_or_default();
    [
        partition.partition.to_string(),
        partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string()),
        partition.leader_epoch.to_string(),
        nodes(&partition.replicas),
        nodes(&partition.isr),
        nodes(&partition.elr),
        or_unknown(contents.start_offset),
        or_unknown(contents.end_offset),
        records(contents.record_count, topic),
        or_unknown(contents.size_bytes.map(Size)),
    ]
}

fn consumer_sections(TopicConsumers { groups, unknown }: &TopicConsumers) -> Vec<String> {
    let rows = groups.iter().map(|it| {
        let [lag, age, loss, lost] = crate::cli::group::backlog::cells(it.lag, it.backlog);
        [
            it.name.clone(),
            it.r#type.clone(),
            it.state.clone(),
            or_unknown(it.lag.map(|_| lag)),
            age,
            loss,
            lost,
        ]
    });
    let listed = (!groups.is_empty())
        .then(|| table(["group", "type", "state", "lag", "age", "loss in", "lost"], rows));
    let note = match unknown {
        Some(reason) => Some(format!("groups may be missing: {}", escape(reason))),
        None => groups
            .is_empty()
            .then(|| "no group that this user may describe has offsets here".to_owned()),
    };
    listed.into_iter().chain(note).collect()
}
