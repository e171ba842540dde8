//! `kontiki topic list --unused`, and the users in `kontiki topic describe`.

use crate::cli::error::Failure;
use crate::cli::output::{escape, or_unknown, table, warn};
use crate::cli::session::Session;
use crate::cli::utc::{ago, utc};
use crate::service::inventory::TopicLastUse;
use crate::types::TimestampMs;
use crate::types::units::Size;

fn when(at_ms: Option<TimestampMs>) -> String {
    at_ms.map_or_else(|| "-".to_owned(), ago)
}

pub(super) async fn list_unused(session: &Session, period_ms: i64) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let mut topics = service.list_topics(context).await?;
    let unused = service
        .find_unused(topics.iter_mut().map(|it| &mut it.summary).collect(), period_ms)
        .await?;
    warn(unused.warning);
    topics.retain(|it| unused.ids.contains(&it.summary.id));
    service.add_contents(topics.iter_mut().map(|it| &mut it.summary).collect()).await;
    let rows = topics.iter().map(|it| &it.summary).filter_map(|topic| {
        let (used, size) =
            (topic.last_use.as_ref()?, topic.contents.as_ref().and_then(|it| it.size_bytes));
        let since = or_unknown(used.observed_since_ms.map(utc));
        Some([
            topic.name.clone(),
            or_unknown(size.map(Size)),
            when(used.last_write_ms),
            when(used.last_read_ms),
            since,
        ])
    });
    output.print(&topics, || {
        table(["name", "size", "last write", "last read", "observed since"], rows)
    })
}

/// The table of a topic's users, and notes on what it may lack.
pub(super) fn sections(used: &TopicLastUse) -> Vec<String> {
    let rows = used
        .users
        .iter()
        .map(|it| [it.principal.clone(), when(it.last_write_ms), when(it.last_read_ms)]);
    let listed = (!used.users.is_empty()).then(|| table(["user", "last write", "last read"], rows));
    let note =
        match (&used.unknown, used.last_write_ms.max(used.last_read_ms), used.observed_since_ms) {
            (Some(reason), ..) => Some(format!("users may be missing: {}", escape(reason))),
            (_, Some(at_ms), _) => used
                .has_more_users
                .then(|| format!("it has had further users; the last use was {}", ago(at_ms))),
            (_, None, Some(since_ms)) => {
                Some(format!("no client has used it since {}", utc(since_ms)))
            }
            (_, None, None) => Some("no use has been observed yet".to_owned()),
        };
    listed.into_iter().chain(note).collect()
}
