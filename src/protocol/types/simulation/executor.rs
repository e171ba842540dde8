//! The scheduler: which task runs next, and what time it is.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{WORLD, with_world};
use crate::types::TimestampMs;
use crate::types::random::Seeded;

/// One life of one node; 0 is the world's own.
pub type Group = u32;

/// Ids of tasks, in an order that does not tell who was woken first: tokio wakes the readers of a watch by chance.
type Ready = Arc<Mutex<BTreeSet<u64>>>;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The wall clock when a simulation begins.
const WALL_BEGIN_MS: TimestampMs = 1_700_000_000_000;

/// What a process would learn from its operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct Machine {
    /// Changes when the page cache is lost.
    pub boots: u32,
    /// Of the disk of the log directories.
    pub free_bytes: u64,
}

/// Everything that a run depends on.
pub struct World {
    pub random: Seeded,
    begin: Instant,
    now: Instant,
    tasks: BTreeMap<u64, (Group, Option<Task>)>,
    timers: BTreeMap<(Instant, u64), Waker>,
    next_id: u64,
    ready: Ready,
    current: Group,
    last: Group,
    /// Groups that do not run now, with their tasks that want to.
    paused: BTreeMap<Group, BTreeSet<u64>>,
    /// What the wall clocks of groups are ahead.
    wall_ahead_ms: BTreeMap<Group, TimestampMs>,
    machines: BTreeMap<Group, Machine>,
    steps: u64,
    trace: u64,
    /// Kept when somebody will read it.
    history: Option<Vec<String>>,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("steps", &self.steps).finish_non_exhaustive()
    }
}

struct TaskWaker {
    id: u64,
    ready: Ready,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.lock().insert(self.id);
    }
}

impl World {
    /// Begins a simulation on this thread. With `tell`, what is noted is kept as text.
    ///
    /// # Panics
    /// When one runs already.
    pub fn begin(seed: u64, tell: bool) {
        #[expect(clippy::disallowed_methods, reason = "an Instant can be made in no other way")]
        let begin = Instant::now();
        let world = Self {
            random: Seeded(seed),
            begin,
            now: begin,
            tasks: BTreeMap::new(),
            timers: BTreeMap::new(),
            next_id: 1,
            ready: Arc::default(),
            current: 0,
            last: 0,
            paused: BTreeMap::new(),
            wall_ahead_ms: BTreeMap::new(),
            machines: BTreeMap::new(),
            steps: 0,
            trace: seed,
            history: tell.then(Vec::new),
        };
        WORLD.with_borrow_mut(|running| assert!(running.replace(world).is_none(), "one at a time"));
    }

    /// Ends it. Returns the hash of everything that was noted and scheduled, and the notes.
    pub fn end() -> (u64, Vec<String>) {
        let tasks = with_world(|world| std::mem::take(&mut world.tasks));
        drop(tasks);
        let world = WORLD.take().expect("a simulation runs on this thread");
        (world.trace, world.history.unwrap_or_default())
    }

    /// Runs one step of one task, or moves the clock to the next timer. False when nothing can ever happen again.
    pub fn step() -> bool {
        let Some((id, task, waker)) = with_world(World::next) else { return false };
        let Some(mut task) = task else { return true };
        let polled = task.as_mut().poll(&mut Context::from_waker(&waker));
        // A finished task, or one of a group that died of what it did, is dropped when the world is free.
        let rest = with_world(|world| {
            world.current = 0;
            match (polled, world.tasks.get_mut(&id)) {
                (Poll::Pending, Some((_, place))) => {
                    *place = Some(task);
                    None
                }
                _ => {
                    world.tasks.remove(&id);
                    Some(task)
                }
            }
        });
        drop(rest);
        true
    }

    /// The task to run; no task when only the clock moved.
    fn next(&mut self) -> Option<(u64, Option<Task>, Waker)> {
        self.steps += 1;
        self.last = 0;
        loop {
            let id = {
                let mut ready = self.ready.lock();
                let at = if ready.is_empty() { 0 } else { self.random.below(ready.len()) };
                let id = ready.iter().nth(at).copied();
                id.inspect(|id| _ = ready.remove(id))
            };
            let Some(id) = id else { break };
            let Some((group, task)) = self.tasks.get_mut(&id) else { continue };
            if let Some(waiting) = self.paused.get_mut(group) {
                waiting.insert(id);
                continue;
            }
            let Some(task) = task.take() else { continue };
            (self.current, self.last) = (*group, *group);
            self.trace = mix(self.trace, id);
            let waker = Waker::from(Arc::new(TaskWaker { id, ready: self.ready.clone() }));
            return Some((id, Some(task), waker));
        }
        let (&(at, _), _) = self.timers.first_key_value()?;
        self.now = self.now.max(at);
        self.trace = mix(self.trace, u64::try_from(self.elapsed().as_nanos()).unwrap_or(0));
        while let Some(entry) = self.timers.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            entry.remove().wake();
        }
        Some((0, None, Waker::noop().clone()))
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    /// Since the run began.
    pub fn elapsed(&self) -> Duration {
        self.now - self.begin
    }

    pub fn begin_instant(&self) -> Instant {
        self.begin
    }

    /// The wall clock of the group that runs.
    pub fn wall_ms(&self) -> TimestampMs {
        let ahead = self.wall_ahead_ms.get(&self.current).copied().unwrap_or(0);
        WALL_BEGIN_MS + TimestampMs::try_from(self.elapsed().as_millis()).unwrap_or(0) + ahead
    }

    pub fn current_group(&self) -> Group {
        self.current
    }

    /// The group that ran in the last step.
    pub fn last_group(&self) -> Group {
        self.last
    }

    /// Adds a task to a group.
    pub fn spawn_in(
        &mut self,
        group: Group,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> u64 {
        let id = self.next_id();
        self.tasks.insert(id, (group, Some(Box::pin(task))));
        self.ready.lock().insert(id);
        id
    }

    /// Takes a task away. To be dropped outside of the world.
    #[must_use]
    pub(super) fn remove_task(&mut self, id: u64) -> Option<impl Sized + use<>> {
        self.tasks.remove(&id)
    }

    /// Ends a group: its tasks never run again. To be dropped outside of the world.
    #[must_use]
    pub fn kill(&mut self, group: Group) -> impl Sized + use<> {
        self.paused.remove(&group);
        self.tasks.extract_if(.., |_, (of, _)| *of == group).collect::<Vec<_>>()
    }

    pub fn pause(&mut self, group: Group) {
        self.paused.entry(group).or_default();
    }

    pub fn resume(&mut self, group: Group) {
        let waiting = self.paused.remove(&group).unwrap_or_default();
        self.ready.lock().extend(waiting);
    }

    /// The wall clock of a group jumps to so much ahead of the world's.
    pub fn set_wall_ahead(&mut self, group: Group, ahead_ms: TimestampMs) {
        self.wall_ahead_ms.insert(group, ahead_ms);
    }

    pub fn set_machine(&mut self, group: Group, machine: Machine) {
        self.machines.insert(group, machine);
    }

    pub(super) fn machine(&self) -> Option<Machine> {
        self.machines.get(&self.current).copied()
    }

    /// Something that happened: part of the run's hash, and of its text if it is kept.
    pub fn note(&mut self, text: impl FnOnce() -> String) {
        let text = text();
        for bytes in text.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..bytes.len()].copy_from_slice(bytes);
            self.trace = mix(self.trace, u64::from_le_bytes(word));
        }
        let at = self.elapsed();
        if let Some(history) = &mut self.history {
            history.push(format!("{:>9.3} ms  {text}", at.as_secs_f64() * 1e3));
        }
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Wakes at `at`; the key ends it.
    pub(super) fn add_timer(&mut self, at: Instant, id: u64, waker: Waker) {
        self.timers.insert((at, id), waker);
    }

    pub(super) fn remove_timer(&mut self, at: Instant, id: u64) -> Option<Waker> {
        self.timers.remove(&(at, id))
    }
}

fn mix(trace: u64, word: u64) -> u64 {
    (trace.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95)
}
