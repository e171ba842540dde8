//! A cluster in one thread, in virtual time: tasks, timers, clocks and chance, all from one seed. In builds of the feature
//! `simulation` only.
//!
//! ```text
//! ready tasks -> one of them, by chance, runs until it waits -> ... none is ready -> the clock leaps to the next timer
//! ```
//! A task belongs to a group, one life of one node: what it spawns does too. A group can be killed, which drops all of
//! its tasks between two of their steps, or paused, which lets them run later, when the world has moved on.
//!
//! Invariant: the same seed gives the same run, whatever the machine does: nothing here or above reads a real clock,
//! asks for entropy or depends on an address or a hash order.

mod executor;
mod futures;
pub mod tokio;

use std::cell::RefCell;
use std::collections::BTreeMap;

pub use executor::{Group, Machine, World};
pub use futures::{
    Elapsed, JoinError, JoinHandle, Sleep, Timeout, sleep, sleep_until, spawn, spawn_blocking,
    timeout,
};

use super::random::Seeded;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static MARKS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Looks at, or changes, the world of this thread.
///
/// # Panics
/// Where no simulation runs.
pub fn with_world<R>(look: impl FnOnce(&mut World) -> R) -> R {
    WORLD.with_borrow_mut(|world| look(world.as_mut().expect("a simulation runs on this thread")))
}

/// `None` where no simulation runs.
pub(super) fn find_in_world<R>(look: impl FnOnce(&mut World) -> R) -> Option<R> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(look))
}

/// The machine of the task that runs, if the simulation has described it.
pub fn machine() -> Option<Machine> {
    find_in_world(|world| world.machine()).flatten()
}

/// A number by chance.
pub fn random<R>(draw: impl FnOnce(&mut Seeded) -> R) -> R {
    with_world(|world| draw(&mut world.random))
}

/// A rare path was taken: the coverage of the runs counts it.
pub fn mark(path: &'static str) {
    MARKS.with_borrow_mut(|marks| *marks.entry(path).or_insert(0) += 1);
}

/// How often each path was taken on this thread since the last call.
pub fn take_marks() -> BTreeMap<&'static str, u64> {
    MARKS.take()
}
