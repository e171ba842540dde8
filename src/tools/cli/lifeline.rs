//! A process that must not outlive the one that started it.
//!
//! The parent keeps the writing end of a pipe on our standard input. The pipe ends when the parent does, however it dies,
//! and then this process stops in good order. Before, the parent may write a line: by how many milliseconds our wall
//! clock shall be wrong from now on, or `sync-delay MS` for slow disk syncs.

use std::io::{self, BufRead};
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};

use crate::types::{sync_delay, time};

/// Begins a line that sets the delay of syncs.
pub const SYNC_DELAY: &str = "sync-delay ";

/// How long a stop in good order may take.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Watches standard input until this process ends.
pub fn hold() {
    // A stopped process sees no end of file. This wakes it; to one that runs it means nothing.
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    let _ = rustix::process::set_parent_process_death_signal(Some(Signal::CONT));
    std::thread::Builder::new()
        .name("lifeline".to_owned())
        .spawn(|| {
            for line in io::stdin().lock().lines().map_while(Result::ok) {
                if let Ok(shift_ms) = line.parse() {
                    time::shift_wall_clock(shift_ms);
                } else if let Some(Ok(delay_ms)) = line.strip_prefix(SYNC_DELAY).map(str::parse) {
                    sync_delay::set(delay_ms);
                }
            }
            let _ = kill_process(getpid(), Signal::TERM);
            std::thread::sleep(STOP_MAX);
            std::process::exit(1);
        })
        .expect("a process that starts can have a thread");
}
