//! How a command fails: a sentence for people, a code for scripts.

use std::io;
use std::process::ExitCode;

use super::output::{escape, say};
use crate::backup;
use crate::client;
use crate::service::NO_CONTROLLER;

/// The cluster, or the system, said no.
const REFUSED: u8 = 1;
/// What was typed makes no sense.
const USAGE: u8 = 2;
/// Nobody answered.
const UNREACHABLE: u8 = 3;
/// The question was answered, and the answer is bad news.
const UNHEALTHY: u8 = 10;

/// Why a command ends with another code than 0.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    /// `None` when everything was said already.
    sentence: Option<String>,
    /// The error without its hint, if a lost quorum could explain it.
    outage: Option<String>,
}

impl Failure {
    pub fn refused(sentence: impl Into<String>) -> Self {
        Self { code: REFUSED, sentence: Some(sentence.into()), outage: None }
    }

    pub fn usage(sentence: impl Into<String>) -> Self {
        Self { code: USAGE, sentence: Some(sentence.into()), outage: None }
    }

    pub fn unreachable(sentence: impl Into<String>) -> Self {
        Self { code: UNREACHABLE, sentence: Some(sentence.into()), outage: None }
    }

    /// The output has said what is wrong.
    pub fn unhealthy() -> Self {
        Self { code: UNHEALTHY, sentence: None, outage: None }
    }

    /// Passes on the exit code of another program, which has said what is wrong.
    pub fn exit(code: u8) -> Self {
        Self { code, sentence: None, outage: None }
    }

    /// Has the code that a shell reports for a process which this signal has ended.
    pub fn interrupted(signal: &str) -> Self {
        let number = match signal {
            "SIGHUP" => 1,
            "SIGINT" => 2,
            _ => 15,
        };
        Self { code: 128 + number, ..Self::refused(format!("interrupted by {signal}")) }
    }

    /// For a first connection that failed: there is no broker to ask about the quorum.
    pub(super) fn of_first_contact(error: client::Error) -> Self {
        Self { outage: None, ..error.into() }
    }

    /// Names a lost quorum as the cause. `is_lost` is called only if that could explain the failure.
    pub fn blaming_quorum_if(mut self, is_lost: impl FnOnce() -> bool) -> Self {
        if let Some(error) = self.outage.take()
            && is_lost()
        {
            self.sentence = Some(format!("{error}\ncause: {NO_CONTROLLER}"));
        }
        self
    }

    /// Prints the sentence and gives the code.
    pub fn report(self) -> ExitCode {
        if let Some(sentence) = self.sentence {
            say(format_args!("error: {sentence}"));
        }
        ExitCode::from(self.code)
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.sentence.as_deref().unwrap_or("unhealthy"))
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        let hint = match &error {
            client::Error::Unreachable { no_listener: true, .. } => {
                "\nList your brokers with --bootstrap or KONTIKI_BOOTSTRAP, or start a local cluster with `kontiki dev`.\
                 \nA new `kontiki server` accepts clients only once all nodes in --peers are running; see its log."
            }
            client::Error::UnknownTopic { .. } => {
                "\nList topics with `kontiki topic list`, or create one with `kontiki topic create`."
            }
            _ => "",
        };
        let code = match &error {
            client::Error::InvalidAddress(_) | client::Error::NoAddress => USAGE,
            error if error.is_unreachable() => UNREACHABLE,
            _ => REFUSED,
        };
        let text = escape(&error.to_string());
        let outage = error.may_be_outage().then(|| text.clone());
        Self { code, sentence: Some(text + hint), outage }
    }
}

impl From<io::Error> for Failure {
    /// Of a stream of our own output. A reader that has seen enough is no failure.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self { code: 0, sentence: None, outage: None };
        }
        Self::refused(format!("cannot write the output: {error}"))
    }
}

impl From<crate::storage::Error> for Failure {
    fn from(error: crate::storage::Error) -> Self {
        Self::refused(error.to_string())
    }
}

impl From<backup::Error> for Failure {
    fn from(error: backup::Error) -> Self {
        match error {
            backup::Error::Cluster(error) => error.into(),
            other => Self::refused(escape(&other.to_string())),
        }
    }
}
