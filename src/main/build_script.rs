//! The build script: makes the linker fold identical functions in release builds, if the linker supports it
//! (`docs/decisions/0028-build-profiles.md`).

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs};

const FOLD: &str = "-Wl,--icf=all";

fn main() -> io::Result<()> {
    let mut cargo = io::stdout();
    writeln!(cargo, "cargo::rerun-if-changed={}", file!())?;
    if env::var("PROFILE").is_ok_and(|it| it == "release") && can_fold() == Some(true) {
        writeln!(cargo, "cargo::rustc-link-arg-bins={FOLD}")?;
    }
    Ok(())
}

/// Tests whether the linker can fold identical functions, by linking an empty program as Cargo would. GNU ld and
/// Apple's linker reject the option.
fn can_fold() -> Option<bool> {
    let out = PathBuf::from(env::var_os("OUT_DIR")?);
    fs::write(out.join("probe.rs"), "fn main() {}").ok()?;
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let linked = Command::new(env::var_os("RUSTC")?)
        .arg(out.join("probe.rs"))
        .arg("--out-dir")
        .arg(&out)
        .args(["--target", &env::var("TARGET").ok()?, &format!("-Clink-arg={FOLD}")])
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(flags.split('\x1f').filter(|it| !it.is_empty()))
        .stderr(Stdio::null())
        .status();
    Some(linked.ok()?.success())
}
