//! Authentication, authorization and quota mechanisms.
