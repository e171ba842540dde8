//! Tests of Kontiki as the broker of an application's tests. Each scenario is a shell script under
//! `kontiki dev --`.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod apply;
mod faults;
mod lifecycle;
mod records;

use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::kontiki;

/// Shell functions for the scenarios. `ends CODE TEXT COMMAND...` expects an exit code and a part of the
/// output; `same A B` expects equal strings.
const PRELUDE: &str = r#"set -euxo pipefail
ends() { local code=0 said; said=$("${@:3}" 2>&1) || code=$?; [[ $code == "$1" && $said == *"$2"* ]]; }
same() { [[ $1 == "$2" ]]; }
values() { kontiki consume "$@" --until-end | paste -sd ' ' -; }
await() { local end=$((SECONDS + 240)); until "$@"; do ((SECONDS < end)) || return 1; sleep 0.1; done; }
http() { curl -sS --noproxy '*' -H 'Content-Type: application/json' -X "$1" "$KONTIKI_ADMIN_URL$2" ${3:+-d "$3"}; }
"#;

fn dev(directory: &Path, flags: &str, script: &str) -> Command {
    let mut command = kontiki();
    std::os::unix::fs::symlink(command.get_program(), directory.join("kontiki")).unwrap();
    command.env("PATH", format!("{}:{}", directory.display(), std::env::var("PATH").unwrap()));
    command.arg("dev").args(flags.split_whitespace()).args([
        "--",
        "bash",
        "-c",
        &format!("{PRELUDE}{script}"),
    ]);
    command.current_dir(directory).env("SOURCES", env!("CARGO_MANIFEST_DIR")).stdin(Stdio::null());
    command
}

#[track_caller]
pub(crate) fn scenario(flags: &str, script: &str) {
    let directory = tempfile::tempdir().unwrap();
    let output = dev(directory.path(), flags, script).output().unwrap();
    let trace = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{}",
        &trace[trace.floor_char_boundary(trace.len().saturating_sub(3000))..]
    );
}
