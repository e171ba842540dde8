//! Confluent's error codes. Clients also match on some error messages, so those messages keep
//! Confluent's wording.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::language::common::shorten;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u16)]
pub enum Code {
    /// The subject is an alias; see [`super::Call::redirected`]. HTTP clients never get this code.
    Alias = 308,
    BadRequest = 400,
    NotFound = 404,
    MethodNotAllowed = 405,
    Incompatible = 409,
    Unprocessable = 422,
    Forbidden = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    /// The registry could not serve the request. Nothing was changed.
    Unavailable = 50001,
    /// The request timed out. Its change may or may not have been made.
    TimedOut = 50002,
}

impl Code {
    pub fn because(self, message: impl Display) -> Failure {
        Failure { error_code: self as u16, message: shorten(message.to_string()) }
    }
}

/// An error of the REST API; its JSON form is the response body. The message may quote the request,
/// so escape it for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub error_code: u16,
    pub message: String,
}

impl Failure {
    pub fn is(&self, code: Code) -> bool {
        self.error_code == code as u16
    }

    pub fn http_status(&self) -> u16 {
        if self.error_code < 1000 { self.error_code } else { self.error_code / 100 }
    }
}

pub(super) fn invalid_schema(reason: impl Display) -> Failure {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}

pub(super) fn no_subject(subject: &str) -> Failure {
    Code::NoSubject.because(format!("Subject '{subject}' not found."))
}

pub(super) fn no_version(number: i32) -> Failure {
    Code::NoVersion.because(format!("Version {number} not found."))
}

pub(super) fn unsupported(feature: &str) -> Failure {
    Code::NotPermitted.because(format!("Kontiki does not support {feature}"))
}
