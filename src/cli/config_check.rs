//! `kontiki config check`: validates and explains a node's settings without starting the node.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::error::Failure;
use super::output::{Output, table};
use super::server::SettingsArgs;
use crate::config::{Review, Status, Summary, check_start};

const HELP: &str = "Examples:
  kontiki config check /etc/kafka/server.properties
  kontiki config check server.properties --set log.dirs=/var/lib/kontiki --output json

Reads the file, the environment and the flags as `kontiki server` does. It writes nothing and opens no port.
Exit codes are those of a start: 0 valid, 1 a directory cannot be used, 2 invalid settings.";

/// The maximum width of a setting's value in the table; longer values are truncated.
const VALUE_WIDTH: usize = 48;

/// Check the settings of a node
#[derive(Debug, Args)]
pub(super) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Explain each setting of a properties file without starting a node
    #[command(after_help = HELP)]
    Check {
        #[command(flatten)]
        settings: SettingsArgs,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
}

pub(super) fn run(args: &ConfigArgs) -> Result<(), Failure> {
    let ConfigCommand::Check { settings, output } = &args.command;
    let (mut review, loaded) = settings.review()?;
    let problems = match &loaded {
        Ok(config) => Vec::from_iter(check_start(config, &mut review.warnings).err()),
        Err(problems) => problems.0.clone(),
    };
    let summary = loaded.as_ref().ok().map(Summary::of);
    let config = summary.as_ref();
    output.print(&to_json(&review, config, &problems), || {
        to_text(&review, config.filter(|_| problems.is_empty()))
    })?;
    match config {
        Some(_) if problems.is_empty() => Ok(()),
        Some(_) => Err(Failure::refused(problems.join("\n"))),
        None => Err(Failure::usage(problems.join("\n"))),
    }
}

fn status_name(status: Status) -> &'static str {
    match status {
        Status::Honoured => "honoured",
        Status::NoEffect => "no effect",
        Status::Overridden => "overridden",
        Status::Refused => "refused",
    }
}

fn log_dirs(config: &Summary) -> Vec<String> {
    config.log_dirs.iter().map(|dir| dir.display().to_string()).collect()
}

fn to_json(review: &Review, config: Option<&Summary>, problems: &[String]) -> Value {
    let settings = review.rows.iter().map(|row| {
        json!({
            "key": row.key,
            "value": row.value,
            "source": row.origin.to_string(),
            "status": status_name(row.status).replace(' ', "_"),
            "note": row.note,
        })
    });
    json!({
        "valid": problems.is_empty(),
        "problems": problems,
        "warnings": review.warnings,
        "settings": settings.collect::<Value>(),
        "effective": config.map(|config| &config.effective),
        "metadata_dir": config.map(|config| config.metadata_dir.display().to_string()),
        "log_dirs": config.map(log_dirs),
    })
}

fn to_text(review: &Review, valid: Option<&Summary>) -> String {
    let rows = review.rows.iter().map(|row| {
        let value = match row.value.char_indices().nth(VALUE_WIDTH) {
            Some((end, _)) => format!("{}...", &row.value[..end]),
            None => row.value.clone(),
        };
        let status = status_name(row.status).to_owned();
        [row.key.clone(), value, row.origin.to_string(), status, row.note.clone()]
    });
    let mut lines = vec![table(["key", "value", "source", "status", "note"], rows), String::new()];
    lines.extend(review.warnings.iter().map(|warning| format!("warning: {warning}")));
    if let Some(config) = valid {
        lines.push(format!("metadata: {}", config.metadata_dir.display()));
        lines.push(format!("log directories: {}", log_dirs(config).join(", ")));
        lines.push(format!("the settings of node {} are valid", config.node_id));
    }
    lines.join("\n")
}
