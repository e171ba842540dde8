//! The input lines that `kontiki produce` did not write, or cannot confirm.

use crate::client::Error;
use crate::protocol::ErrorCode::{
    InvalidProducerEpoch, OutOfOrderSequenceNumber, UnknownProducerId, UnknownServerError,
};

/// The input lines that failed, may have failed or were never sent. Each range holds its first and
/// last line number.
#[derive(Debug, Default)]
pub(super) struct Missing {
    pub(super) failed_lines: Vec<(u64, u64)>,
    pub(super) uncertain_lines: Vec<(u64, u64)>,
    pub(super) first_unsent_line: Option<u64>,
}

impl Missing {
    /// Records that input line `line` ended with `error`. Lines must be added in ascending order.
    pub(super) fn add(&mut self, line: u64, error: &Error) {
        let ranges = match error.code() {
            // No answer, or one that does not rule out that an earlier attempt was appended.
            None
            | Some(
                InvalidProducerEpoch
                | OutOfOrderSequenceNumber
                | UnknownProducerId
                | UnknownServerError,
            ) => &mut self.uncertain_lines,
            Some(_) => &mut self.failed_lines,
        };
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == line => *last = line,
            _ => ranges.push((line, line)),
        }
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let failed = sentence(&self.failed_lines, "was not", "were not");
        let uncertain = sentence(&self.uncertain_lines, "may have been", "may have been");
        let unsent =
            self.first_unsent_line.map(|line| format!("nothing from line {line} on was written"));
        [failed, uncertain, unsent].into_iter().flatten().collect()
    }
}

fn sentence(ranges: &[(u64, u64)], singular: &str, plural: &str) -> Option<String> {
    let texts = ranges.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    match ranges {
        [] => None,
        [(first, last)] if first == last => Some(format!("line {first} {singular} written")),
        _ => Some(format!("lines {} {plural} written", texts.collect::<Vec<_>>().join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_unanswered_and_unsent_lines_are_told_apart() {
        let mut missing = Missing { first_unsent_line: Some(12), ..Missing::default() };
        for line in [2, 3, 4, 7] {
            missing.add(line, &Error::UnknownTopic { name: "t".to_owned(), nearest: None });
        }
        missing.add(
            8,
            &Error::Unreachable { tried: Vec::new(), cause: String::new(), no_listener: false },
        );
        assert_eq!(
            missing.sentences(),
            [
                "lines 2-4, 7 were not written",
                "line 8 may have been written",
                "nothing from line 12 on was written"
            ]
        );
    }
}
