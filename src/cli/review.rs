//! Shows the review of a change, and asks on a terminal if it needs confirmation. A script gets the warnings, and goes on.

use std::io::{self, IsTerminal, Write};

use super::error::Failure;
use super::output::warn;
use crate::client::Error;
use crate::service::review::Review;

const PROMPT: &str = "Type yes to go on: ";
const UNCHANGED: &str = "nothing was changed";

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks only on a terminal, and fails with `if_declined` unless the answer is yes.
pub(super) fn confirm(prompt: &str, if_declined: &str) -> Result<(), Failure> {
    if !is_interactive() {
        return Ok(());
    }
    io::stderr().write_all(prompt.as_bytes())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused(if_declined)),
    }
}

/// Asks on a terminal whether to make a change whose findings have been shown.
pub(super) fn confirm_change() -> Result<(), Failure> {
    confirm(PROMPT, UNCHANGED)
}

/// Makes a change, and prints its review. `change` takes whether to make a dry run. On a terminal, one comes first, so
/// that nobody confirms a change that the cluster refuses.
pub(super) async fn reviewed<T>(
    dry_run: bool,
    is_confirmed: bool,
    change: impl AsyncFn(bool) -> Result<(T, Review), Error>,
) -> Result<T, Failure> {
    let may_ask = !dry_run && !is_confirmed && is_interactive();
    let (result, review) = Box::pin(change(dry_run || may_ask)).await?;
    warn(review.texts());
    if !may_ask {
        return Ok(result);
    }
    if review.needs_confirmation() {
        confirm_change()?;
    }
    Ok(Box::pin(change(false)).await?.0)
}
