//! What transactions promise: a copy that is made in them holds each record of its source once, in the source's order,
//! and what is moved between accounts stays in their sum.

use std::collections::HashMap;

use super::history::Balance;
use super::report::{AnomalyKind, Findings};

/// Compares a copy with its source, both from their start to their end.
pub(super) fn judge_copy(key: u32, source: &[u64], copy: &[Option<u64>], findings: &mut Findings) {
    let places: HashMap<u64, usize> =
        source.iter().enumerate().map(|(place, value)| (*value, place)).collect();
    let mut is_copied = vec![false; source.len()];
    let mut last = 0;
    for value in copy {
        let place = value.and_then(|value| places.get(&value).copied());
        let (kind, what) = match (value, place) {
            (None, _) => (AnomalyKind::Torn, "holds a value that no producer sent"),
            (Some(_), None) => (AnomalyKind::Phantom, "holds a value that is not in its source"),
            (Some(_), Some(place)) if std::mem::replace(&mut is_copied[place], true) => {
                (AnomalyKind::Duplicate, "holds a record twice")
            }
            (Some(_), Some(place)) if place < last => {
                (AnomalyKind::NonmonotonicSend, "is ordered differently from its source")
            }
            (Some(_), Some(place)) => {
                last = place;
                continue;
            }
        };
        findings.add(kind, format!("the copy of key {key} {what}: {value:?}"));
    }
    for (value, _) in source.iter().zip(is_copied).filter(|(_, is_copied)| !is_copied) {
        findings.add(AnomalyKind::Lost, format!("the copy of key {key} lacks value {value}"));
    }
}

pub(super) fn judge_balance(balance: &Balance, findings: &mut Findings) {
    let Balance { process, found, expected, at_us } = balance;
    if found != expected {
        let sentence =
            format!("the accounts of process {process} held {found} at {at_us} us, not {expected}");
        findings.add(AnomalyKind::Unbalanced, sentence);
    }
}
