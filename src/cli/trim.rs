//! `kontiki topic trim`.

use clap::{ArgGroup, Args};

use super::error::Failure;
use super::moment;
use super::output::columns;
use super::session::Session;
use crate::client::StartAt;
use crate::cluster::trim::TrimRequest;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("end").required(true).args(["to", "before"])))]
pub(super) struct TrimArgs {
    /// Topic name
    name: String,
    /// Only this partition; may be repeated [default: all]
    #[arg(long = "partition", short, value_name = "PARTITION")]
    partitions: Vec<i32>,
    /// Delete the records before this offset, or all records with "end"
    #[arg(long, value_name = "OFFSET|end", value_parser = parse_target)]
    to: Option<StartAt>,
    /// Delete the records before the first one at or after this time: 2026-03-14T15:09:26Z, @MILLISECONDS, or an age
    /// (90s, 10m, 2h, 7d)
    #[arg(long, value_name = "TIME")]
    before: Option<moment::From>,
    /// Show the new start offsets without deleting
    #[arg(long)]
    dry_run: bool,
}

fn parse_target(text: &str) -> Result<StartAt, String> {
    match (text, text.parse()) {
        ("end", _) => Ok(StartAt::Latest),
        (_, Ok(offset)) if offset >= 0 => Ok(StartAt::Offset(offset)),
        _ => Err(format!("{text:?} is neither an offset nor \"end\"")),
    }
}

pub(super) async fn run(session: &Session, args: TrimArgs) -> Result<(), Failure> {
    let TrimArgs { name, partitions, to, before, dry_run } = args;
    let to = match (to, before) {
        (Some(to), _) => to,
        (None, Some(moment::From(before @ StartAt::Time(_)))) => before,
        _ => return Err(Failure::usage("--before takes a time; use --to for an offset")),
    };
    let request = TrimRequest { topic: name, partitions, to, at_most: None, dry_run };
    let trim = session.service.trim(&session.context, request).await?;
    super::output::warn(&trim.warnings);
    session.output.print(&trim, || {
        let (from, start) = match dry_run {
            true => ("starts at", "would start at"),
            false => ("started at", "starts at"),
        };
        let shown =
            [("partition", "partition"), (from, "from"), (start, "start"), ("ends at", "end")];
        columns(&trim.partitions, shown)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets() {
        assert_eq!(parse_target("end"), Ok(StartAt::Latest));
        assert_eq!(parse_target("17"), Ok(StartAt::Offset(17)));
        for bad in ["", "-1", "latest", "1.5"] {
            assert!(parse_target(bad).is_err(), "{bad}");
        }
    }
}
