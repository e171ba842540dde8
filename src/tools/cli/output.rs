//! Tables for people, JSON for programs, progress for those who watch.
//!
//! Control characters are escaped here. Outside a table cell, pass client-chosen text through [`escape`] as well, so that it
//! cannot start a new line.

use std::fmt::Display;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use comfy_table::{Table, presets};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::Value;

use super::error::Failure;
pub use super::escape::escape;
use super::escape::{escape_json, escape_lines};
pub use crate::types::text::{count, nodes};
use crate::types::time;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Text
    Table,
    /// One JSON document, or one per line for streams
    Json,
}

impl Output {
    /// Prints an answer in the form that was asked for. When nobody reads it, the command goes on all the same.
    pub fn print(
        self,
        view: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let printed = match self {
            Self::Json => writeln!(out, "{}", escape_json(&to_json(view).to_string())),
            Self::Table => writeln!(out, "{}", escape_lines(text().trim_end())),
        };
        unless_unread(printed)
    }

    /// As [`Output::print`], for text that programs read again. A pipe or file receives it exactly, with a final line
    /// feed. Only a terminal gets escapes.
    pub fn print_file(self, view: &impl Serialize, text: &str) -> Result<(), Failure> {
        if self == Self::Json || io::stdout().is_terminal() {
            return self.print(view, || text.to_owned());
        }
        unless_unread(writeln!(io::stdout(), "{}", text.strip_suffix('\n').unwrap_or(text)))
    }
}

/// Fails for an error of standard output, unless its reader has gone.
fn unless_unread(printed: io::Result<()>) -> Result<(), Failure> {
    match printed {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        printed => Ok(printed?),
    }
}

/// A line on standard error, for whoever reads it.
pub fn say(line: impl Display) {
    let _ = writeln!(io::stderr(), "{}", escape_lines(&line.to_string()));
}

/// Prints one line for each warning, on standard error.
pub fn warn(warnings: impl IntoIterator<Item = impl AsRef<str>>) {
    for warning in warnings {
        say(format_args!("warning: {}", escape(warning.as_ref())));
    }
}

pub(super) fn to_json(view: &impl Serialize) -> Value {
    serde_json::to_value(view).expect("views have only string keys")
}

/// Columns under headings, without lines: good to read and good to cut.
pub fn table<const N: usize>(
    heading: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(heading.map(str::to_uppercase));
    table.add_rows(rows.into_iter().map(|row| row.map(|cell| escape(&cell))));
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

/// A table of what JSON says, too: of each row some fields, under headings.
pub fn columns<const N: usize>(rows: &impl Serialize, columns: [(&str, &str); N]) -> String {
    let rows = to_json(rows);
    let rows = rows.as_array().into_iter().flatten();
    let row = |row: &Value| columns.map(|(_, field)| cell(&row[field]));
    table(columns.map(|(heading, _)| heading), rows.map(row))
}

/// For a number that could not be read. A dash would mean that there is none.
pub fn or_unknown(value: Option<impl Display>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

/// A dash stands for nothing.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// A bar for those who watch something that takes longer than a second.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    started: Instant,
}

impl Progress {
    /// Draws nothing when standard error is not a terminal.
    pub fn start(length: Option<u64>, noun: &str) -> Self {
        let (bar, template) = match length {
            Some(length) => (
                ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::hidden()),
                format!("{{bar:30}} {{human_pos}}/{{human_len}} {noun}, {{per_sec}}, {{eta}} left"),
            ),
            None => (
                ProgressBar::with_draw_target(None, ProgressDrawTarget::hidden()),
                format!("{{spinner}} {{human_pos}} {noun}, {{per_sec}}"),
            ),
        };
        if let Ok(style) = ProgressStyle::with_template(&template) {
            bar.set_style(style);
        }
        Self { bar, started: time::now() }
    }

    pub fn advance(&self, by: u64) {
        const PATIENCE: Duration = Duration::from_secs(1);
        if self.bar.is_hidden() && io::stderr().is_terminal() && self.elapsed() > PATIENCE {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        self.bar.inc(by);
    }

    /// Clears the bar while `print` writes to the terminal.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    pub fn elapsed(&self) -> Duration {
        time::now() - self.started
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    #[test]
    fn tables_have_columns_and_no_lines() {
        let rows = [["a".to_owned(), "1".to_owned()], ["long name".to_owned(), "2".to_owned()]];
        assert_eq!(table(["name", "n"], rows), "NAME       N\na          1\nlong name  2");
    }

    #[test]
    fn tables_say_what_json_says() {
        let rows = serde_json::json!([{ "n": "a", "at": 7 }, { "n": null, "at": 8, "more": 1 }]);
        assert_eq!(columns(&rows, [("name", "n"), ("at", "at")]), "NAME  AT\na     7\n-     8");
    }

    #[test]
    fn words_for_lists_and_counts() {
        assert_eq!(nodes(&[NodeId(1), NodeId(3)]), "1,3");
        assert_eq!(nodes(&[]), "-");
        assert_eq!((count(1, "node"), count(0, "node")), ("1 node".into(), "0 nodes".into()));
    }
}
