//! `make bench-floor`: minimal programs that do only a broker's I/O, as a lower bound on its cost.
//!
//! An argument selects the rows whose name contains it. Needs 64-bit Linux 5.11 and glibc 2.35.

#![expect(clippy::disallowed_methods, reason = "it is built without the library and its clock")]

mod client;
mod cluster;
mod disk;
mod idle;
mod node;
mod system;
mod wire;

use std::io;

fn main() -> io::Result<()> {
    let wanted = std::env::args().skip(1).find(|it| !it.starts_with('-')).unwrap_or_default();
    let root = std::env::temp_dir().join(format!("kontiki-floor-{}", std::process::id()));
    // Latency comes first, because large writes and deletions disturb the disk.
    let rows = idle::run(&wanted)? + cluster::run(&root, &wanted)? + disk::run(&root, &wanted)?;
    if rows == 0 { Err(io::Error::other(format!("no row contains {wanted:?}"))) } else { Ok(()) }
}
