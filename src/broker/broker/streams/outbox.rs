//! What one replica stream has to send: the slots in which something changed.
//!
//! The leader's side of a stream has one for batches, the follower's side one for acks. Partitions mark their slot,
//! as a rule once until it is looked at ([`Partition`](crate::broker::partition::Partition) keeps that flag); the stream's task
//! takes all of them at once. So there is one wake-up per stream, however many partitions moved.
//! The leader's outbox also holds *staged* entries, which partitions have prepared for the next frame (`partition::stage`).
//! Both hold *posted* frames, which carry envelopes (`envelope::stream`).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::protocol::native::{Frame, PushEntry, PushEvent};
use crate::types::tasks::timeout_at;
use crate::types::{time, wakes};

/// How long a change that is only news (a high watermark) waits for something urgent to travel with.
const SOON: Duration = Duration::from_millis(10);

/// Bounds of the staged entries of one stream. Beyond them, slots are marked and read from the log.
pub(in crate::broker) const STAGED_SIZE_MAX: usize = 512 << 10;
const STAGED_ENTRIES_MAX: usize = 2048;

#[derive(Debug, Default)]
pub struct Outbox {
    dirty: Mutex<Dirty>,
    order_changed: AtomicBool,
}

#[derive(Debug, Default)]
struct Dirty {
    now: Vec<u32>,
    soon: Vec<u32>,
    /// `None` if the task takes only slots.
    staged: Option<Staged>,
    /// By slot and envelope kind, which bounds them. An error reply has no kind.
    posted: BTreeMap<(u32, Option<u16>), Frame>,
    /// All must go at once.
    is_urgent: bool,
    /// When `soon` must go even if alone.
    soon_at: Option<Instant>,
    /// Batches were just sent, so a new high watermark is likely to follow.
    expects_news: bool,
    /// Numbers the waits, so that the end of an abandoned one does not disturb its successor.
    wait: u64,
    /// Of the task, while it waits and has not been woken.
    waker: Option<Waker>,
    /// When the waiting task wakes by itself.
    timer_at: Option<Instant>,
    /// Of another stream's task, to be woken when this one runs.
    relayed: Option<Waker>,
}

/// Entries for the next frame, and their batches.
#[derive(Debug, Default)]
pub(in crate::broker) struct Staged {
    pub(in crate::broker) entries: Vec<PushEntry>,
    pub(in crate::broker) payload: Vec<u8>,
}

/// Wakes the tasks of several outboxes in a chain: the last when this is dropped, and each of them the one before.
///
/// The runtime runs one woken task on the current thread. A second one makes it wake another thread, which costs more
/// than sending a small frame.
#[derive(Debug, Default)]
pub(in crate::broker) struct Relay(Option<Waker>);

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(waker) = self.0.take() {
            wakes::wake(waker);
        }
    }
}

impl Outbox {
    /// An outbox that accepts staged entries. Its task must use [`Outbox::take_due_with`].
    pub(in crate::broker) fn with_staging() -> Self {
        let dirty = Dirty { staged: Some(Staged::default()), ..Dirty::default() };
        Self { dirty: Mutex::new(dirty), ..Self::default() }
    }

    /// Something to send at once.
    #[inline]
    pub fn mark(&self, slot: u32) {
        let mut dirty = self.dirty.lock();
        dirty.now.push(slot);
        urge(dirty, &mut Relay::default());
    }

    /// A slot that was marked for soon is to be sent at once. It is not marked again: the task would take it twice.
    pub fn hurry(&self) {
        let dirty = self.dirty.lock();
        // Otherwise it has been taken, and is about to be looked at.
        if !dirty.soon.is_empty() {
            urge(dirty, &mut Relay::default());
        }
    }

    /// Adds an entry to the next frame, if there is room. It is urgent if it has batches.
    #[inline]
    pub(in crate::broker) fn stage(
        &self,
        entry: PushEntry,
        batches: &[u8],
        relay: &mut Relay,
    ) -> bool {
        let mut dirty = self.dirty.lock();
        if !dirty.staged.as_mut().is_some_and(|staged| staged.add(entry, batches)) {
            return false;
        }
        if batches.is_empty() {
            schedule(dirty);
        } else {
            urge(dirty, relay);
        }
        true
    }

    /// Sends a whole frame at once, in place of an unsent one of the same slot and kind.
    pub(in crate::broker) fn post(&self, slot: u32, kind: Option<u16>, frame: Frame) {
        let mut dirty = self.dirty.lock();
        dirty.posted.insert((slot, kind), frame);
        urge(dirty, &mut Relay::default());
    }

    /// Must follow each take of the due slots, which consumes the wake-up of a post.
    pub(in crate::broker) fn take_posted(&self) -> Vec<Frame> {
        std::mem::take(&mut self.dirty.lock().posted).into_values().collect()
    }

    /// The follower of some slot is in sync now, or no more. What was taken may have to be sent in another order.
    pub fn change_order(&self) {
        self.order_changed.store(true, Ordering::Release);
    }

    /// Whether that has happened since the last call.
    pub(in crate::broker) fn take_order_change(&self) -> bool {
        self.order_changed.swap(false, Ordering::AcqRel)
    }

    /// Something to send with the next urgent thing, or alone after a few milliseconds.
    pub fn mark_soon(&self, slot: u32) {
        let mut dirty = self.dirty.lock();
        dirty.soon.push(slot);
        schedule(dirty);
    }

    /// The slots to look at. Waits until there are some. One task at a time. Cancel safe.
    #[cfg(test)]
    pub(in crate::broker) async fn take_dirty(&self) -> Vec<u32> {
        self.due().await;
        self.take_due()
    }

    /// Waits until something must be sent. One task at a time. Cancel safe.
    pub(in crate::broker) async fn due(&self) {
        let _waiting = Waiting::begin(self);
        loop {
            let timer_at = {
                let mut dirty = self.dirty.lock();
                if dirty.is_due() {
                    return;
                }
                // A timer that runs already saves the wake-up that would start it.
                let expected = std::mem::take(&mut dirty.expects_news).then(|| time::now() + SOON);
                dirty.timer_at = dirty.soon_at.or(expected);
                dirty.timer_at
            };
            let changed = poll_fn(|context| {
                let mut dirty = self.dirty.lock();
                if dirty.is_urgent || (timer_at.is_none() && dirty.soon_at.is_some()) {
                    return Poll::Ready(());
                }
                dirty.waker = Some(context.waker().clone());
                Poll::Pending
            });
            match timer_at {
                // Either way the queues tell.
                Some(at) => drop(timeout_at(at, changed).await),
                None => changed.await,
            }
        }
    }

    /// The task begins long work beside its wait. No wake-up is relayed through it until it polls that wait again.
    pub(in crate::broker) fn on_busy(&self) {
        let mut dirty = self.dirty.lock();
        let wakers = [dirty.waker.take(), dirty.relayed.take()];
        drop(dirty);
        wakers.into_iter().flatten().for_each(wakes::wake);
    }

    /// The slots to look at, if there are any by now.
    pub(in crate::broker) fn take_due(&self) -> Vec<u32> {
        self.dirty.lock().take_due().unwrap_or_default()
    }

    /// As [`Outbox::take_due`]. Replaces `staged` with the entries that must be sent before those slots are read.
    pub(in crate::broker) fn take_due_with(&self, staged: &mut Staged) -> Vec<u32> {
        staged.entries.clear();
        staged.payload.clear();
        let mut dirty = self.dirty.lock();
        let Some(slots) = dirty.take_due() else { return Vec::new() };
        if let Some(ready) = &mut dirty.staged {
            std::mem::swap(ready, staged);
        }
        slots
    }
}

/// Makes everything due now.
fn urge(mut dirty: MutexGuard<'_, Dirty>, relay: &mut Relay) {
    dirty.is_urgent = true;
    if let Some(waker) = dirty.waker.take()
        && let Some(earlier) = relay.0.replace(waker)
    {
        // An abandoned wait may not have passed its waker on yet.
        drop(Relay(dirty.relayed.replace(earlier)));
    }
}

/// Makes everything due within [`SOON`].
fn schedule(mut dirty: MutexGuard<'_, Dirty>) {
    if dirty.soon_at.is_some() {
        return;
    }
    dirty.soon_at = Some(dirty.timer_at.unwrap_or_else(|| time::now() + SOON));
    if dirty.timer_at.is_none()
        && let Some(waker) = dirty.waker.take()
    {
        drop(dirty);
        wakes::wake(waker);
    }
}

/// One wait of the task. However it ends, a relayed wake-up is passed on.
struct Waiting<'a> {
    outbox: &'a Outbox,
    number: u64,
}

impl<'a> Waiting<'a> {
    fn begin(outbox: &'a Outbox) -> Self {
        let mut dirty = outbox.dirty.lock();
        dirty.wait += 1;
        Self { outbox, number: dirty.wait }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut dirty = self.outbox.dirty.lock();
        if dirty.wait == self.number {
            (dirty.waker, dirty.timer_at) = (None, None);
        }
        let relay = Relay(dirty.relayed.take());
        drop(dirty);
        drop(relay);
    }
}

impl Dirty {
    fn is_due(&self) -> bool {
        self.is_urgent || self.soon_at.is_some_and(|at| at <= time::now())
    }

    /// All slots, if any of them must go now.
    fn take_due(&mut self) -> Option<Vec<u32>> {
        if !self.is_due() {
            return None;
        }
        self.expects_news = self.is_urgent && self.staged.is_some();
        (self.is_urgent, self.soon_at) = (false, None);
        let mut slots = std::mem::take(&mut self.now);
        slots.append(&mut self.soon);
        Some(slots)
    }
}

impl Staged {
    fn add(&mut self, entry: PushEntry, batches: &[u8]) -> bool {
        let size = self.payload.len() + batches.len();
        if size > STAGED_SIZE_MAX || self.entries.len() >= STAGED_ENTRIES_MAX {
            return false;
        }
        // An entry without batches is superseded by the next one of its slot.
        self.entries.pop_if(|last| {
            last.slot == entry.slot && matches!(last.event, PushEvent::Batches { size: 0, .. })
        });
        self.entries.push(entry);
        if size > self.payload.capacity() {
            self.payload.reserve_exact(size.next_power_of_two() - self.payload.len());
        }
        self.payload.extend_from_slice(batches);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::task::{Context, Wake};

    use futures_util::FutureExt as _;

    use super::*;

    /// Counts its wake-ups.
    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Task {
        fn is_ready(self: &Arc<Self>, wait: Pin<&mut impl Future>) -> bool {
            wait.poll(&mut Context::from_waker(&self.clone().into())).is_ready()
        }

        fn wakes(&self) -> usize {
            self.0.load(Ordering::Relaxed)
        }
    }

    fn stage(outbox: &Outbox, slot: u32, batches: &[u8], relay: &mut Relay) -> bool {
        let size = batches.len().try_into().unwrap();
        let event =
            PushEvent::Batches { fetch_offset: 0, size, high_watermark: 0, log_start_offset: 0 };
        outbox.stage(PushEntry { slot, event }, batches, relay)
    }

    #[test]
    fn a_relayed_wake_up_is_passed_on_when_the_task_runs_or_is_dropped() {
        for runs in [true, false] {
            let outboxes = [(); 2].map(|()| Outbox::with_staging());
            let tasks = [(); 2].map(|()| Arc::<Task>::default());
            let [mut first, mut last] = outboxes.each_ref().map(|it| Box::pin(it.due()));
            assert!(!tasks[0].is_ready(first.as_mut()) && !tasks[1].is_ready(last.as_mut()));
            let mut relay = Relay::default();
            assert!(outboxes.iter().all(|outbox| stage(outbox, 1, b"a", &mut relay)));
            drop(relay);
            assert_eq!((tasks[0].wakes(), tasks[1].wakes()), (0, 1));
            if runs {
                assert!(tasks[1].is_ready(last.as_mut()));
            } else {
                drop(last);
            }
            assert_eq!(tasks[0].wakes(), 1);
            assert!(tasks[0].is_ready(first.as_mut()));
        }
    }

    #[test]
    fn a_batch_of_marks_wakes_the_task_once_at_its_end() {
        let (outbox, task) = (Outbox::default(), Arc::<Task>::default());
        let (mut abandoned, mut wait) = (Box::pin(outbox.due()), Box::pin(outbox.due()));
        assert!(!Arc::<Task>::default().is_ready(abandoned.as_mut()));
        assert!(!task.is_ready(wait.as_mut()));
        drop(abandoned);
        wakes::batched(|| {
            (1..=3).for_each(|slot| outbox.mark(slot));
            assert_eq!(task.wakes(), 0);
        });
        assert_eq!((task.wakes(), outbox.take_due()), (1, vec![1, 2, 3]));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn news_after_batches_needs_no_wake_up_and_is_still_sent() {
        let (outbox, task) = (Outbox::with_staging(), Arc::<Task>::default());
        let mut staged = Staged::default();
        stage(&outbox, 1, b"a", &mut Relay::default());
        outbox.take_due_with(&mut staged);
        let mut wait = Box::pin(outbox.due());
        assert!(!task.is_ready(wait.as_mut()));
        stage(&outbox, 1, b"", &mut Relay::default());
        assert_eq!(task.wakes(), 0);
        wait.await;
        outbox.take_due_with(&mut staged);
        assert_eq!((staged.entries.len(), staged.payload.len()), (1, 0));
    }

    #[test]
    fn staging_is_bounded() {
        let (outbox, relay) = (Outbox::with_staging(), &mut Relay::default());
        assert!(!stage(&Outbox::default(), 0, b"a", relay));
        assert!(stage(&outbox, 0, &vec![7; STAGED_SIZE_MAX], relay));
        assert!(!stage(&outbox, 0, b"a", relay));
        let news = (1..).take_while(|slot| stage(&outbox, *slot, b"", relay)).count();
        assert_eq!(news, STAGED_ENTRIES_MAX - 1);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn urgent_marks_take_the_others_along() {
        let outbox = Outbox::default();
        assert!(outbox.take_due().is_empty());
        outbox.mark_soon(7);
        outbox.mark(1);
        outbox.mark(2);
        assert_eq!(outbox.take_dirty().await, [1, 2, 7]);
        outbox.mark(3);
        assert_eq!(outbox.take_due(), [3]);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn news_that_becomes_urgent_does_not_wait() {
        let outbox = Outbox::default();
        outbox.mark_soon(7);
        outbox.hurry();
        assert_eq!(outbox.take_dirty().now_or_never(), Some(vec![7]));
        outbox.hurry();
        assert_eq!(outbox.take_dirty().now_or_never(), None, "it was taken");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn news_goes_alone_after_a_while() {
        let outbox = Outbox::default();
        let marked_at = time::now();
        outbox.mark_soon(7);
        outbox.mark_soon(8);
        assert_eq!(outbox.take_dirty().await, [7, 8]);
        assert!(time::now() - marked_at >= SOON);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_mark_wakes_whoever_waits() {
        let outbox = Arc::new(Outbox::default());
        let task = tokio::spawn({
            let outbox = Arc::clone(&outbox);
            async move { outbox.take_dirty().await }
        });
        tokio::task::yield_now().await;
        outbox.mark(3);
        assert_eq!(task.await.expect("the task ends"), [3]);
    }
}
