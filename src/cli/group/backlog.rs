//! The table columns that show how far a group is behind.

use crate::broker::usage::backlog::{Backlog, LossCause};
use crate::types::text::count;
use crate::types::units::Span;

/// The columns `lag`, `age`, `loss in` and `lost`. The lag leaves out the lost records.
pub(in crate::cli) fn cells(lag: Option<i64>, backlog: Option<Backlog>) -> [String; 4] {
    let Some(it) = backlog else {
        let unknown = || if lag.is_some() { "unknown" } else { "-" }.to_owned();
        return [lag.map_or_else(unknown, |it| it.to_string()), unknown(), unknown(), unknown()];
    };
    let about = |is_rough: bool| if is_rough { "~" } else { "" };
    let loss = match (it.age_ms, it.loss_in_ms.map(Span), it.loss_cause) {
        (None, ..) => "unknown".to_owned(),
        (_, None, _) => "-".to_owned(),
        (_, Some(left), Some(LossCause::Tombstones)) => format!("{left} (only deletions)"),
        (_, Some(left), cause) => format!("{}{left}", about(cause == Some(LossCause::Size))),
    };
    [
        lag.map_or_else(|| "-".to_owned(), |lag| (lag - it.lost).max(0).to_string()),
        it.age_ms.map_or_else(
            || "unknown".to_owned(),
            |ms| format!("{}{}", about(it.is_age_approximate), Span(ms)),
        ),
        loss,
        it.lost.to_string(),
    ]
}

/// Says how many records were deleted unread, if any.
pub(super) fn loss_text(lost: i64) -> Option<String> {
    let lost = usize::try_from(lost).ok().filter(|it| *it > 0)?;
    Some(format!(
        "{} {} deleted unread",
        count(lost, "record"),
        if lost == 1 { "was" } else { "were" }
    ))
}
