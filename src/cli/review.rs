//! Shows the review of a change, and asks on a terminal if it needs confirmation. A script gets the warnings, and
//! needs `--yes` for a loss.

use std::io::{self, IsTerminal, Write};

use super::error::Failure;
use super::output::{escape, warn};
use crate::client::Error;
use crate::service::review::{Intent, Review};

const PROMPT: &str = "Type yes to go on: ";
const UNCHANGED: &str = "nothing was changed";

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn unconfirmed(loss: &str) -> Failure {
    Failure::usage(format!("{}; {UNCHANGED}; pass --yes to go on", escape(loss)))
}

/// Asks on a terminal whether to go on in spite of `loss`. Without a terminal, it fails.
pub(super) fn confirm_loss(loss: &str) -> Result<(), Failure> {
    match is_interactive() {
        true => ask(&format!("{}. {PROMPT}", escape(loss))),
        false => Err(unconfirmed(loss)),
    }
}

fn ask(prompt: &str) -> Result<(), Failure> {
    io::stderr().write_all(prompt.as_bytes())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused(UNCHANGED)),
    }
}

/// Asks on a terminal whether to make a change whose findings have been shown.
pub(super) fn confirm_change() -> Result<(), Failure> {
    if is_interactive() { ask(PROMPT) } else { Ok(()) }
}

/// Makes a change, and prints its review. On a terminal, a dry run comes first, so that nobody confirms a change that
/// the cluster refuses.
pub(super) async fn reviewed<T>(
    dry_run: bool,
    is_confirmed: bool,
    change: impl AsyncFn(Intent) -> Result<(T, Review), Error>,
) -> Result<T, Failure> {
    let (mut intent, mut is_shown) = (Intent::of(dry_run, is_confirmed), false);
    if intent == Intent::Unconfirmed && is_interactive() {
        let (_, review) = Box::pin(change(Intent::DryRun)).await?;
        warn(review.texts());
        is_shown = true;
        if review.needs_confirmation() {
            ask(PROMPT)?;
            intent = Intent::Confirmed;
        }
    }
    let (result, review) = Box::pin(change(intent)).await?;
    let loss = intent.obstacle(&review);
    // The other warnings may say how to undo a change that was not made.
    warn(review.texts().into_iter().filter(|_| !is_shown && loss.is_none()));
    loss.map_or(Ok(result), |it| Err(unconfirmed(it)))
}
