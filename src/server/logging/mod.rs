//! The log of this process: its format, and levels that can change at run time.
//!
//! Events go to standard error, one line each. `levels` has the rules; this file installs the subscriber.

mod format;
mod levels;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use parking_lot::Mutex;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, reload};

pub use self::format::Format;
use self::levels::Levels;
pub(crate) use self::levels::ROOT;
use crate::types::log::{info, warn};

static INSTALLED: Mutex<Option<Installed>> = Mutex::new(None);

struct Installed {
    levels: Levels,
    filter: reload::Handle<EnvFilter, Registry>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("log levels are managed by the program that embeds this node")]
    NotInstalled,
    #[error("{0}")]
    Invalid(String),
}

/// Starts logging with the levels of `RUST_LOG`. Does nothing if the process has a subscriber.
pub fn init(format: Format) {
    let variable = std::env::var_os("RUST_LOG").unwrap_or_default();
    let (levels, problems) = Levels::parse(&variable.to_string_lossy());
    let (filter, handle) = reload::Layer::new(levels.filter());
    let lines = format.layer(io::stderr, io::stderr().is_terminal());
    // This also bridges the `log` crate, whose macros stay off above the most verbose level in use.
    if tracing_subscriber::registry().with(filter).with(lines).try_init().is_err() {
        return;
    }
    *INSTALLED.lock() = Some(Installed { levels, filter: handle });
    for (directive, problem) in problems {
        warn!(directive, "ignoring a part of RUST_LOG: {problem}");
    }
}

/// The effective level of every logger, in upper case.
pub(crate) fn levels() -> Result<BTreeMap<String, String>, Error> {
    Ok(INSTALLED.lock().as_ref().ok_or(Error::NotInstalled)?.levels.describe())
}

/// Changes the levels of the named loggers, either all of them or none. A level of `None` restores the
/// logger's level at start-up.
pub(crate) fn alter(
    changes: &BTreeMap<String, Option<String>>,
    validate_only: bool,
) -> Result<(), Error> {
    let mut guard = INSTALLED.lock();
    let installed = guard.as_mut().ok_or(Error::NotInstalled)?;
    let levels = installed.levels.altered(changes).map_err(Error::Invalid)?;
    if !validate_only {
        installed.filter.reload(levels.filter()).map_err(|_| Error::NotInstalled)?;
        installed.levels = levels;
        drop(guard);
        for (logger, level) in changes {
            info!(logger, level = level.as_deref().unwrap_or("default"), "log level changed");
        }
    }
    Ok(())
}
