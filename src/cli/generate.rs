//! `kontiki completion` and `kontiki man`: files generated from the command definitions.

#[cfg(test)]
mod reference_test;

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::Cli;
use super::error::Failure;

/// Print a shell completion script
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  source <(kontiki completion bash)\n  kontiki completion fish > ~/.config/fish/completions/kontiki.fish"
)]
pub(super) struct CompletionArgs {
    /// The shell that will load the script
    shell: Shell,
}

/// Write a man page for every command
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kontiki man ~/.local/share/man/man1")]
pub(super) struct ManArgs {
    /// Directory for the pages; created if missing
    directory: PathBuf,
}

pub(super) fn completion(args: &CompletionArgs) -> Result<(), Failure> {
    // The generator panics on a write error, such as a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "kontiki", &mut script);
    Ok(io::stdout().write_all(&script)?)
}

pub(super) fn man(args: &ManArgs) -> Result<(), Failure> {
    let directory = &args.directory;
    fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory))
        .map_err(|error| {
            Failure::refused(format!("cannot write man pages to {}: {error}", directory.display()))
        })
}
