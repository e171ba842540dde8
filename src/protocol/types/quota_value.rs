//! The value of a client quota, in a form that modules which must not use floating point can store
//! and check.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An `f64` that is compared and stored by its bits. Stored quotas are finite and positive.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaValue(u64);

impl QuotaValue {
    pub fn new(value: f64) -> Self {
        Self(value.to_bits())
    }

    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }

    pub fn is_positive(self) -> bool {
        self.get().is_finite() && self.get() > 0.0
    }

    /// Returns true if the value is a whole number from 1 to `max`, within Kafka's tolerance for
    /// rounding errors.
    pub fn is_whole_up_to(self, max: i64) -> bool {
        (1.0..=max as f64).contains(&self.get()) && self.get().fract() <= 1e-6
    }
}

impl fmt::Debug for QuotaValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.get())
    }
}
