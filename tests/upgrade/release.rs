//! The releases under test, and functions that run their `kontiki` binaries.

use std::path::PathBuf;
use std::process::{Command, Output};

use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use serde_json::Value;

use crate::harness::kontiki;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// The release with version 1 of the on-disk and protocol formats, built from commit 57761fd.
    Old,
    /// The release with version 5 of the on-disk and protocol formats, built from commit e642f39.
    Level5,
    /// The release with version 6 of the on-disk and protocol formats, built from commit f093f53.
    Level6,
    /// The release with version 7 of the on-disk and protocol formats, built from commit b65ab687.
    Level7,
    /// The release with version 8 of the on-disk and protocol formats, built from commit 2c595bfa.
    Level8,
    New,
}

/// Returns the path of `kontiki` or of an example program, as built by the old release.
pub(crate) fn old_program(name: &str) -> PathBuf {
    let directory = std::env::var_os("KONTIKI_OLD_BIN");
    PathBuf::from(directory.expect("KONTIKI_OLD_BIN is set by `make upgrade-test`")).join(name)
}

impl Release {
    /// Its newest format level.
    pub(crate) fn level(self) -> i16 {
        match self {
            Self::Old => 1,
            Self::Level5 => 5,
            Self::Level6 => 6,
            Self::Level7 => 7,
            Self::Level8 => 8,
            Self::New => FORMAT_LEVEL_MAX,
        }
    }

    pub(crate) fn program(self) -> PathBuf {
        match self {
            Self::Old => old_program("kontiki"),
            Self::Level5 => std::env::var_os("KONTIKI_LEVEL_5_BIN")
                .expect("KONTIKI_LEVEL_5_BIN is set by `make upgrade-test`")
                .into(),
            Self::Level6 => std::env::var_os("KONTIKI_LEVEL_6_BIN")
                .expect("KONTIKI_LEVEL_6_BIN is set by `make upgrade-test`")
                .into(),
            Self::Level7 => std::env::var_os("KONTIKI_LEVEL_7_BIN")
                .expect("KONTIKI_LEVEL_7_BIN is set by `make upgrade-test`")
                .into(),
            Self::Level8 => std::env::var_os("KONTIKI_LEVEL_8_BIN")
                .expect("KONTIKI_LEVEL_8_BIN is set by `make upgrade-test`")
                .into(),
            Self::New => kontiki().get_program().into(),
        }
    }

    /// Runs a command, given as words separated by spaces.
    pub(crate) fn output(self, bootstrap: &str, line: &str) -> Output {
        let mut command = Command::new(self.program());
        command.args(line.split(' ')).args(["--bootstrap", bootstrap, "--timeout", "120"]);
        command.output().expect("the binary starts")
    }

    /// The standard output of a command that must succeed.
    pub(crate) fn run(self, bootstrap: &str, line: &str) -> String {
        let output = self.output(bootstrap, line);
        assert!(output.status.success(), "{self:?} `kontiki {line}`: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn json(self, bootstrap: &str, line: &str) -> Value {
        serde_json::from_str(&self.run(bootstrap, &format!("{line} --output json"))).expect("JSON")
    }

    /// The error message of a command that must be refused.
    pub(crate) fn refusal(self, bootstrap: &str, line: &str) -> String {
        let output = self.output(bootstrap, line);
        assert_eq!(output.status.code(), Some(1), "{self:?} `kontiki {line}`: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}
