//! Envelopes in the frames of format level 8, where a second `Hello` carries them.
//!
//! Invariant: a receiver accepts both forms at any level, because a finalisation reaches nodes at different times. A reply
//! has the form of its request.

use super::MAGIC;
use crate::protocol::native::{Frame, Kind};

/// The layout in which messages are sent. A node chooses it by the finalised format level. A client knows no level, and
/// uses the default, which every release reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Form {
    /// Inside the frames and requests that release 0.4.0 knows.
    #[default]
    Level8,
    Current,
}

impl Form {
    pub fn at(level: i16) -> Self {
        if level <= 8 { Self::Level8 } else { Self::Current }
    }

    /// The kind under which a frame of `kind` is sent.
    pub fn kind(self, kind: Kind) -> Kind {
        if (self, kind) == (Self::Level8, Kind::Message) { Kind::Hello } else { kind }
    }

    pub fn frame(self, frame: Frame) -> Frame {
        Frame { kind: self.kind(frame.kind), ..frame }
    }
}

/// The body of a real hello begins with 0 or 1, never with the envelope's magic bytes.
pub(super) fn is_carrier(frame: &Frame) -> bool {
    frame.kind == Kind::Hello && frame.body.starts_with(&MAGIC)
}
