//! Tests the toolchain checks that `make run` makes before it builds, with stand-ins for the compilers on
//! `PATH`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

const RUST_MIN: &str = env!("CARGO_PKG_RUST_VERSION");

/// A simulated machine: one directory that serves as the whole `PATH` and as cargo's target directory.
struct Machine(TempDir);

impl Machine {
    fn without_compilers() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let path = std::env::var_os("PATH").expect("PATH is set");
        for tool in ["make", "sed", "cut", "sort", "head", "awk"] {
            let found = std::env::split_paths(&path).map(|it| it.join(tool)).find(|it| it.exists());
            symlink(found.expect(tool), directory.path().join(tool)).expect("linked");
        }
        Self(directory)
    }

    fn with_rust(version: &str) -> Self {
        let machine = Self::without_compilers();
        machine
            .install("cargo", "echo \"called with $*, jobs $CARGO_BUILD_JOBS $RUST_TEST_THREADS\"");
        machine.install("rustc", &format!("echo 'rustc {version} (0000000 2026-01-01)'"));
        machine.install("cc", "echo cc 12");
        machine
    }

    fn install(&self, name: &str, script: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("written");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("executable");
    }

    fn make(&self, arguments: &[&str]) -> Output {
        Command::new(self.0.path().join("make"))
            .args(arguments)
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")))
            .env_clear()
            .envs([("PATH", self.0.path()), ("CARGO_TARGET_DIR", self.0.path())])
            .output()
            .expect("make starts")
    }

    /// The standard error of `make run`: `Ok` if cargo was run, `Err` if make failed before that.
    fn make_run(&self) -> Result<String, String> {
        let output = self.make(&["run"]);
        let has_built = String::from_utf8_lossy(&output.stdout).contains("called with run");
        assert_eq!(has_built, output.status.success(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        if has_built { Ok(said) } else { Err(said) }
    }

    fn assert_refusal(&self, expected: &str) {
        let said = self.make_run().expect_err("refused");
        assert!(said.contains(expected) && said.lines().count() == 1, "{said}");
    }
}

/// All cases are in one test, because a script cannot be executed while a child of another test thread
/// holds it open for writing.
#[test]
fn make_run_checks_the_toolchain_and_announces_a_first_build() {
    let missing = format!("needs Rust {RUST_MIN} or later: install it");
    Machine::without_compilers().assert_refusal(&missing);
    let rustup_without_a_toolchain = Machine::with_rust("1.200.0");
    rustup_without_a_toolchain.install("cargo", "echo 'no default is configured' >&2; exit 1");
    rustup_without_a_toolchain.assert_refusal(&missing);

    for old in ["1.63.0", "1.99.1", "1.9.0", "1.99.0-nightly"] {
        Machine::with_rust(old).assert_refusal(&format!("{RUST_MIN} or later and found {old}"));
    }

    let without_cc = Machine::with_rust("1.200.0");
    fs::remove_file(without_cc.0.path().join("cc")).expect("removed");
    without_cc.assert_refusal("needs a C compiler");

    for recent in [&format!("{RUST_MIN}.0"), "1.200.0", "1.200.0-beta.2", "2.0.0"] {
        let machine = Machine::with_rust(recent);
        let said = machine.make_run().expect(recent);
        assert!(said.starts_with("The first build takes about"), "{said}");
        machine.install("release/kontiki", "true");
        assert_eq!(machine.make_run(), Ok(String::new()));
    }

    let machine = Machine::with_rust("1.200.0");
    for (target, cores, memory, jobs) in [
        ("run", 16, 7800, "9 8"),
        ("unit", 16, 7800, "3 8"),
        ("run", 2, 24000, "2 4"),
        ("run", 4, 1000, "1 1"),
    ] {
        let output =
            machine.make(&[target, &format!("CORES={cores}"), &format!("MEMORY_MB={memory}")]);
        assert!(
            String::from_utf8_lossy(&output.stdout).ends_with(&format!("jobs {jobs}\n")),
            "{output:?}"
        );
    }
}
