//! Renders `docs/cli.md` from the command definitions and checks that the file is current.

use std::{env, fs};

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory};

use crate::cli::Cli;

/// The help heading of the options that all client commands share, which the reference lists only
/// once.
const CONNECTION: &str = "Connection";

#[test]
fn generated_docs_cli() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/cli.md");
    let page = page();
    if env::var("KONTIKI_DOCS").is_ok_and(|mode| mode == "write") {
        fs::write(path, &page).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|file| file == page);
    assert!(is_current, "docs/cli.md is out of date; run `make docs`");
}

fn page() -> String {
    let mut root = Cli::command();
    root.build();
    let mut page = "# Command reference\n\nGenerated from the command definitions by `make docs`. \
        Every command also takes `--help` and `--version`.\n\n"
        .to_owned();
    page += &code_block(root.get_after_help());
    page += "| Command | Purpose |\n|---|---|\n";
    for command in subcommands(&root) {
        let (name, about) = (command.get_name(), prose(command.get_about()));
        page += &format!("| [`{name}`](#kontiki-{name}) | {about} |\n");
    }
    let shared = root.find_subcommand("consume").unwrap().get_arguments();
    let shared: Vec<_> =
        shared.filter(|arg| arg.get_help_heading() == Some(CONNECTION)).filter_map(row).collect();
    page += &format!("\n## Connection options\n\n{}", table(&shared));
    page.extend(subcommands(&root).map(|command| section(command, "##", &shared)));
    format!("{}\n", page.trim_end())
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn section(command: &Command, heading: &str, shared: &[String]) -> String {
    let about = prose(command.get_long_about().or(command.get_about()));
    let mut text = format!("{heading} {}\n\n{about}\n\n", command.get_bin_name().unwrap());
    if !command.is_subcommand_required_set() {
        text += &code_block(Some(&command.clone().render_usage()));
        let mut rows: Vec<_> = command.get_arguments().filter_map(row).collect();
        if shared.iter().all(|row| rows.contains(row)) {
            rows.retain(|row| !shared.contains(row));
            text += "Takes the [connection options](#connection-options).\n\n";
        }
        text += &table(&rows);
        text.extend(command.get_arguments().filter_map(value_table));
    }
    text += &code_block(command.get_after_help());
    text.extend(subcommands(command).map(|command| section(command, "###", shared)));
    text
}

fn row(arg: &Arg) -> Option<String> {
    if arg.is_hide_set() || matches!(arg.get_long(), Some("help" | "version")) {
        return None;
    }
    let mut help = split_help(arg).0;
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        let values: Vec<_> = values.map(|value| format!("`{}`", value.get_name())).collect();
        let defaults = arg.get_default_values().iter();
        let defaults = defaults.map(|value| format!("`{}`", value.to_string_lossy())).collect();
        for (label, list) in [("values", values), ("default", defaults)] {
            if !list.is_empty() {
                help += &format!(" [{label}: {}]", list.join(", "));
            }
        }
    }
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let [name, help] = [format!("{short}`{arg}`"), help].map(|cell| cell.replace('|', "\\|"));
    Some(format!("| {name} | {} |\n", help.trim()))
}

/// Splits an argument's help into its prose and one Markdown table row for each line that is laid
/// out in two columns.
fn split_help(arg: &Arg) -> (String, Vec<String>) {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let (mut lines, mut rows) = (Vec::new(), Vec::new());
    for line in help.lines() {
        match line.trim().split_once("  ").filter(|(value, _)| !value.contains(' ')) {
            Some((value, meaning)) => rows.push(format!("| `{value}` | {} |\n", meaning.trim())),
            None => lines.push(line),
        }
    }
    (prose(Some(&lines.join("\n").into())), rows)
}

fn value_table(arg: &Arg) -> Option<String> {
    let (name, rows) = (arg.get_long()?, split_help(arg).1.concat());
    (!rows.is_empty())
        .then(|| format!("| Value of `--{name}` | Description |\n|---|---|\n{rows}\n"))
}

fn table(rows: &[String]) -> String {
    match rows {
        [] => String::new(),
        _ => format!("| Argument | Description |\n|---|---|\n{}\n", rows.concat()),
    }
}

fn prose(text: Option<&StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    // clap drops the full stop of a summary line, so paragraphs need one between them.
    let text = text.replace(".\n\n", "\n\n").replace("\n\n", ". ");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn code_block(text: Option<&StyledStr>) -> String {
    text.map(|text| format!("```text\n{}\n```\n\n", text.to_string().trim())).unwrap_or_default()
}
