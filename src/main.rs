//! The `kontiki` binary: everything is in the library's `cli`.

#[cfg(target_os = "linux")]
#[path = "main/histogram_tables.rs"]
mod histogram_tables;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if std::env::args_os().nth(1).is_some_and(|command| command == "server") {
        histogram_tables::release_unused();
    }
    kontiki::cli::run()
}
