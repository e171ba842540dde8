//! The history checker: compares what clients observed with the guarantees of the log.

internals!(kontiki_verify::checker);
pub use kontiki_verify::checker::{
    AdminOp, Anomaly, AnomalyKind, Availability, Balance, Begin, Checker, Counts, Disturbance,
    Event, Fault, HistoryError, KeyEnd, Leader, Outcome, Poll, Put, Read, Report, Second, Send,
    TopicState, VERSION, Verdict, Window, check, read,
};
