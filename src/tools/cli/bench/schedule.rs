//! Decides when each record of one producer is due. Times are offsets from the start of the run.
//!
//! Invariant: with a rate, due times do not depend on when earlier records were sent. Latency counted from them
//! includes every stall (no coordinated omission).

use std::time::Duration;

use super::plan::Limit;

/// How long past the end of the run a late producer may still send records that were due before it.
const END_GRACE: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Send {
        due: Duration,
    },
    Wait(Duration),
    /// The producer has finished. `unsent` is the number of records that were due but never sent.
    Done {
        unsent: u64,
    },
}

/// The send schedule of one producer. Producer `p` of `n` sends the run's records `p`, `p + n`, `p + 2n` and so
/// on.
#[derive(Debug)]
pub(super) struct Schedule {
    rate: Option<u64>,
    index: u64,
    producers: u64,
    warmup: Duration,
    /// When the producer stops. For `Limit::Records`, the count is the number of records that this producer has
    /// left to send.
    limit: Limit,
}

/// The scheduled send time of record number `index`, measured from the start of a run at `rate` records per
/// second.
pub(super) fn due(index: u64, rate: u64) -> Duration {
    Duration::from_secs(index / rate) + Duration::from_nanos(index % rate * 1_000_000_000 / rate)
}

impl Schedule {
    /// Creates the schedule of producer number `producer` out of `producers`. `warmup` and a duration in
    /// `limit` must be whole seconds.
    pub(super) fn new(
        rate: Option<u64>,
        warmup: Duration,
        limit: Limit,
        (producer, producers): (u16, u16),
    ) -> Self {
        let (index, producers) = (u64::from(producer), u64::from(producers));
        let limit = match limit {
            Limit::Records(all) => Limit::Records(all.saturating_sub(index).div_ceil(producers)),
            Limit::Duration(_) => limit,
        };
        Self { rate, index, producers, warmup, limit }
    }

    pub(super) fn step(&mut self, now: Duration) -> Step {
        let due = self.rate.map_or(now, |rate| due(self.index, rate));
        let is_measured = due >= self.warmup;
        match self.limit {
            Limit::Records(0) if is_measured => return Step::Done { unsent: 0 },
            Limit::Records(_) => {}
            Limit::Duration(duration) => {
                let end = self.warmup + duration;
                if due >= end || now >= end + END_GRACE {
                    let scheduled = end.as_secs() * self.rate.unwrap_or(0);
                    let unsent = scheduled.saturating_sub(self.index).div_ceil(self.producers);
                    return Step::Done { unsent };
                }
            }
        }
        if due > now {
            return Step::Wait(due - now);
        }
        if let Limit::Records(left) = &mut self.limit {
            *left -= u64::from(is_measured);
        }
        self.index += self.producers;
        Step::Send { due }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// The due times of a producer that is never late.
    fn punctual(mut schedule: Schedule) -> Vec<Duration> {
        let (mut now, mut dues) = (Duration::ZERO, Vec::new());
        loop {
            match schedule.step(now) {
                Step::Send { due } => dues.push(due),
                Step::Wait(time) => now += time,
                Step::Done { unsent } => {
                    assert_eq!(unsent, 0);
                    return dues;
                }
            }
        }
    }

    #[test]
    fn producers_interleave() {
        let dues = |producer| {
            punctual(Schedule::new(Some(5), Duration::ZERO, Limit::Duration(SECOND), (producer, 2)))
        };
        assert_eq!(dues(0), [0, 400, 800].map(ms));
        assert_eq!(dues(1), [200, 600].map(ms));
    }

    #[test]
    fn a_stall_does_not_move_due_times() {
        let mut schedule = Schedule::new(Some(10), Duration::ZERO, Limit::Records(9), (0, 1));
        for due in [0, 100, 200].map(ms) {
            assert_eq!(schedule.step(ms(250)), Step::Send { due });
        }
        assert_eq!(schedule.step(ms(250)), Step::Wait(ms(50)));
    }

    #[test]
    fn a_late_producer_reports_what_it_did_not_send() {
        let mut schedule = Schedule::new(Some(10), SECOND, Limit::Duration(SECOND), (1, 2));
        assert_eq!(schedule.step(ms(2050)), Step::Send { due: ms(100) });
        assert_eq!(schedule.step(ms(2100)), Step::Done { unsent: 9 });
    }

    #[test]
    fn a_count_is_shared_exactly_and_excludes_the_warmup() {
        for records in [1, 7, 9] {
            let schedule = |it| Schedule::new(Some(10), SECOND, Limit::Records(records), (it, 3));
            let sent: usize = (0..3).map(|it| punctual(schedule(it)).len()).sum();
            assert_eq!(sent as u64, 10 + records);
        }
    }

    #[test]
    fn unthrottled_records_are_due_at_once() {
        let mut schedule = Schedule::new(None, Duration::ZERO, Limit::Duration(SECOND), (0, 1));
        assert_eq!(schedule.step(ms(7)), Step::Send { due: ms(7) });
        assert_eq!(schedule.step(SECOND), Step::Done { unsent: 0 });
    }

    #[test]
    fn rounding_does_not_accumulate() {
        assert_eq!(due(3 * 86_400, 3), 86_400 * SECOND);
    }
}
