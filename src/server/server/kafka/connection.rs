//! One connection: requests in, responses out in the order of the requests.
//!
//! ```text
//! socket -> Frames -> Service::start -> Beside: waits among the pending while the next requests start
//!                                    -> Alone:  starts when all before it are answered, nothing starts meanwhile
//!                                    -> Parked: the same, and lets go of the memory of the request by itself
//! front of the pending -> Output -> socket
//! ```
//! Everything happens in this task. A request that waits (for replicas, or for records to come) is a future that is
//! polled here; when the connection breaks, it is dropped. A client that has only closed its sending side gets its answers.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep, sleep_until, timeout, timeout_at};

use super::account::Account;
use super::frames::{FrameError, Frames};
use super::gate::Gate;
use super::output::{Output, OutputError, Response};
use crate::net::{BoxFuture, Stream};
use crate::server::memory::work::Reservation;
use crate::server::memory::{FREE_SIZE, Share};
use crate::server::{HALF_CLOSE_WAIT, UNREAD_REPLY};
use crate::service::REVOKED;
use crate::types::time;

/// Requests that may wait at once; then the socket is not read.
const PIPELINE_MAX: usize = 64;

/// Bytes that are read ahead while a request is served alone.
const READ_AHEAD_MAX: usize = 64 << 10;

/// A request that has begun to come must be here by then, however slowly it trickles.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);

/// After the client's end of file, a request that is served alone may wait this long. It cannot be told whether that
/// client still reads, and long polls of clients that are gone must not use up `max.connections`.
const LAST_WAIT_MAX: Duration = Duration::from_secs(10);

/// `send_offsets_to_transaction` of librdkafka looks up the group's coordinator this often. Then it waits, without a
/// time-out, until one of its connections opens or closes.
const COORDINATOR_ATTEMPTS: u8 = 3;

/// What a connection does with its requests.
pub(super) trait Service: Send + 'static {
    fn start(&mut self, frame: BytesMut) -> Started;

    /// When the connection ends if it is idle, because its client may be stuck until then.
    fn stuck_at(&self) -> Option<Instant> {
        None
    }

    /// Called when a quota admits a request that it has held for so long.
    fn on_held(&self, _held: Duration) {}

    /// Called after a re-authentication, with the groups of the new login.
    fn on_renewal(&mut self, _groups: Arc<[String]>) {}
}

pub(super) type Work = BoxFuture<'static, Answer>;

/// How a request is to be finished.
pub(super) enum Started {
    /// It has taken effect, and needs its frame no more; later requests need not wait for its answer.
    Beside(Work),
    /// It takes effect when it is polled, after every earlier one was answered.
    Alone(Work),
    /// As `Alone`. It may wait for minutes, so it gives the memory of the request back as soon as it keeps nothing of it.
    Parked(Box<dyn FnOnce(Share) -> Work + Send>),
    /// It is none: the connection ends, for this reason.
    Close(String),
}

pub(super) enum Answer {
    Response(Response),
    /// The connection ends after this response, for this reason.
    Last(Response, &'static str),
    /// The connection ends after this response, so that the client asks another broker.
    Outdated(Response),
    /// Says that a group has no coordinator now. The connection ends after [`COORDINATOR_ATTEMPTS`] of these.
    NoCoordinator(Response),
    /// A request that wants no response.
    Silence,
    /// From here on it is as one that was started beside others.
    Later(Work),
    /// The connection ends, for this reason: the client has no other way to learn it.
    Close(String),
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("closed by the client")]
    ByClient,
    #[error("this node is stopping")]
    Stopping,
    #[error("the client polled for metadata that may be outdated")]
    Outdated,
    #[error("the client's group has no coordinator")]
    NoCoordinator,
    #[error("the client may be stuck in a transaction")]
    Stuck,
    #[error("no request for connections.max.idle.ms={}", .0.as_millis())]
    Idle(Duration),
    #[error("a request took longer than {FRAME_TIMEOUT:?} to arrive")]
    Slow,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Output(OutputError),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Refused(String),
}

impl From<OutputError> for Ended {
    fn from(error: OutputError) -> Self {
        match error {
            OutputError::Io(error) => Self::Io(error),
            error => Self::Output(error),
        }
    }
}

pub(super) struct Connection<S> {
    stream: Stream,
    frames: Frames,
    gate: Gate,
    account: Arc<Account>,
    output: Output,
    pending: VecDeque<Work>,
    service: S,
    idle_max: Duration,
    shutdown: watch::Receiver<bool>,
    revocation: JoinSet<()>,
    /// When the last whole request came.
    last_request: Instant,
    /// When the request that is not whole yet began to come.
    partial_since: Option<Instant>,
    coordinator_refusals: u8,
    /// Fires at or before the deadline of the current wait. It is not moved for every request.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<S: Service> Connection<S> {
    pub(super) fn new(
        stream: impl Into<Stream>,
        frames: Frames,
        service: S,
        idle_max: Duration,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let output = Output::new(idle_max);
        let pending = VecDeque::new();
        let (last_request, partial_since) = (time::now(), None);
        Self {
            stream: stream.into(),
            account: Account::new(&frames.memory.work),
            frames,
            gate: Gate::default(),
            output,
            pending,
            service,
            idle_max,
            shutdown,
            revocation: JoinSet::new(),
            last_request,
            partial_since,
            coordinator_refusals: 0,
            timer: None,
        }
    }

    pub(super) fn with_gate(self, gate: Gate) -> Self {
        Self { gate, ..self }
    }

    /// Shares the account with the handlers.
    pub(super) fn with_account(self, account: Arc<Account>) -> Self {
        Self { account, ..self }
    }

    /// Closes the connection once a task of `revocation` has ended, and no request waits for its answer.
    pub(super) fn ending_with(self, revocation: JoinSet<()>) -> Self {
        Self { revocation, ..self }
    }

    /// Serves until something ends it.
    pub(super) async fn run(mut self) -> Ended {
        loop {
            if let Err(ended) = self.turn().await {
                self.account.replace(Reservation::default());
                if matches!(ended, Ended::ByClient | Ended::Io(_)) {
                    let _ = timeout(HALF_CLOSE_WAIT, self.start_rest()).await;
                }
                // What was answered before that is true whatever follows.
                let _ = self.output.flush(&mut self.stream).await;
                return ended;
            }
        }
    }

    /// Records that want no answer count although the client has left. What waits for its turn has no effect.
    async fn start_rest(&mut self) {
        while self.frames.peek().is_some_and(|(size, here)| here.len() == size) {
            if !self.gate.is_open(&self.frames)
                && let Some(hold) = self.gate.hold()
            {
                hold.admission.as_mut().await;
            }
            self.gate.on_started();
            let Ok(Some((frame, _))) = self.frames.next() else { break };
            if let Started::Close(_) = self.service.start(frame) {
                break;
            }
        }
    }

    /// Starts what is here, answers what is done, then waits for more of either.
    async fn turn(&mut self) -> Result<(), Ended> {
        while self.pending.len() < PIPELINE_MAX
            && self.gate.is_open(&self.frames)
            && self.frames.try_admit()
            && let Some((frame, share)) = self.frames.next()?
        {
            self.gate.on_started();
            self.last_request = time::now();
            self.partial_since = None;
            match self.service.start(frame) {
                Started::Beside(work) => self.pending.push_back(work),
                Started::Alone(work) => {
                    self.answer_pending().await?;
                    if share.is_some() {
                        self.account.replace(Reservation::of_frame(share));
                    }
                    self.serve_alone(work).await?;
                }
                Started::Close(reason) => {
                    self.answer_pending().await?;
                    return Err(Ended::Refused(reason));
                }
                Started::Parked(work) => {
                    self.answer_pending().await?;
                    self.serve_alone(work(share)).await?;
                }
            }
        }
        if let Some(answer) = self.ready_answer() {
            return self.answer(answer).await;
        }
        self.flush().await?;
        if self.gate.hold().is_some() { self.wait_for_quota().await } else { self.wait().await }
    }

    /// Writes what was gathered. A client that does not read cannot keep the memory of its next request from others.
    async fn flush(&mut self) -> Result<(), Ended> {
        let (account, holds_frame) = (&self.account, self.frames.holds_memory());
        let overdue = async {
            if !holds_frame && account.is_empty() {
                std::future::pending::<()>().await;
            }
            Box::pin(account.memory.overdue(0)).await;
        };
        tokio::select! {
            biased; // A write that does not block starts no timer.
            flushed = self.output.flush(&mut self.stream) => Ok(flushed?),
            () = overdue => Err(Ended::Refused(UNREAD_REPLY.to_owned())),
        }
    }

    /// Answers earlier requests while the next one is held. Reads on a little, to notice when the client leaves.
    async fn wait_for_quota(&mut self) -> Result<(), Ended> {
        let Some(hold) = self.gate.hold() else { return Ok(()) };
        self.partial_since = None;
        let may_read = !hold.saw_end_of_file && self.frames.waiting() < READ_AHEAD_MAX;
        let answer = tokio::select! {
            biased; // As in `wait`.
            answer = front_answer(&mut self.pending) => answer,
            _ = self.shutdown.wait_for(|stop| *stop), if self.pending.is_empty() => {
                return Err(Ended::Stopping);
            }
            admitted = timeout_at(hold.deadline.into(), &mut hold.admission) => {
                admitted.map_err(|_| Ended::Refused("a request waited too long for its quota".into()))?;
                self.service.on_held(time::now() - hold.since);
                self.gate.admit();
                return Ok(());
            }
            read = self.frames.fill_ahead(&mut self.stream), if may_read => {
                if read? == 0 {
                    hold.on_end_of_file(HALF_CLOSE_WAIT);
                }
                return Ok(());
            }
        };
        self.answer(answer).await
    }

    /// Waits until the front of the pending is answered or bytes come.
    async fn wait(&mut self) -> Result<(), Ended> {
        let now = time::now();
        let idle_at = self.last_request + self.idle_max;
        let mut deadline = self.service.stuck_at().map_or(idle_at, |at| at.min(idle_at));
        let may_read = self.pending.len() < PIPELINE_MAX;
        let needs_header = self.gate.needs_header();
        // The time that a request waits for memory is not its client's.
        let is_queued = may_read && !needs_header && !self.frames.try_admit();
        if is_queued {
            self.partial_since = None;
        } else if self.frames.is_partial() {
            deadline = *self.partial_since.get_or_insert(now) + FRAME_TIMEOUT;
        } else if !self.pending.is_empty() {
            deadline = now + self.idle_max;
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline.into())));
        if timer.is_elapsed() || timer.deadline().into_std() > deadline {
            timer.as_mut().reset(deadline.into());
        }
        let (frames, stream) = (&mut self.frames, &mut self.stream);
        let fill = async move {
            if is_queued {
                return Box::pin(admitted(frames, stream)).await;
            }
            if needs_header { frames.fill_ahead(stream).await } else { frames.fill(stream).await }
        };
        let event = tokio::select! {
            biased;
            answer = front_answer(&mut self.pending) => Event::Answer(answer),
            _ = self.shutdown.wait_for(|stop| *stop), if self.pending.is_empty() => Event::Stop,
            read = fill, if may_read => Event::Read(read),
            Some(_) = self.revocation.join_next(), if self.pending.is_empty() => {
                return Err(Ended::Refused(REVOKED.to_owned()));
            }
            () = timer.as_mut(), if may_read && !is_queued => Event::Timer,
        };
        match event {
            Event::Answer(answer) => self.answer(answer).await,
            Event::Stop => Err(Ended::Stopping),
            Event::Read(Ok(0)) => {
                timeout(HALF_CLOSE_WAIT, self.answer_pending()).await.unwrap_or(Ok(()))?;
                Err(Ended::ByClient)
            }
            Event::Read(read) => read.map(drop).map_err(Ended::from),
            // It was set for an earlier deadline.
            Event::Timer if time::now() < deadline => Ok(()),
            Event::Timer if self.frames.is_partial() => Err(Ended::Slow),
            Event::Timer if deadline < idle_at => Err(Ended::Stuck),
            Event::Timer if self.pending.is_empty() => Err(Ended::Idle(self.idle_max)),
            // It waits for an answer.
            Event::Timer => Ok(()),
        }
    }

    /// Serves one request while nothing else is. Reads on a little, to notice when the client leaves.
    async fn serve_alone(&mut self, mut work: Work) -> Result<(), Ended> {
        if let Poll::Ready(answer) = poll_now(&mut work) {
            return self.answer(answer).await;
        }
        self.flush().await?;
        let answer = loop {
            let may_read = self.frames.waiting() < READ_AHEAD_MAX;
            let read = tokio::select! {
                biased;
                answer = &mut work => break answer,
                _ = self.shutdown.wait_for(|stop| *stop) => return Err(Ended::Stopping),
                read = self.frames.fill_ahead(&mut self.stream), if may_read => read?,
            };
            if read == 0 {
                break timeout(LAST_WAIT_MAX, work).await.map_err(|_| Ended::ByClient)?;
            }
        };
        self.answer(answer).await
    }

    async fn answer_pending(&mut self) -> Result<(), Ended> {
        while !self.pending.is_empty() {
            let answer = match self.ready_answer() {
                Some(answer) => answer,
                None => {
                    self.output.flush(&mut self.stream).await?;
                    front_answer(&mut self.pending).await
                }
            };
            self.answer(answer).await?;
        }
        Ok(())
    }

    fn ready_answer(&mut self) -> Option<Answer> {
        match poll_now(self.pending.front_mut()?) {
            Poll::Ready(answer) => {
                self.pending.pop_front();
                Some(answer)
            }
            Poll::Pending => None,
        }
    }

    async fn answer(&mut self, answer: Answer) -> Result<(), Ended> {
        let reservation = self.account.replace(Reservation::default());
        match answer {
            Answer::Response(response) => self.respond(response, reservation).await,
            Answer::Last(response, reason) => {
                self.output.push(&mut self.stream, response).await?;
                Err(Ended::Refused(reason.to_owned()))
            }
            Answer::Outdated(response) => {
                Box::pin(self.respond(response, reservation)).await?;
                Err(Ended::Outdated)
            }
            Answer::NoCoordinator(response) => {
                Box::pin(self.respond(response, reservation)).await?;
                self.coordinator_refusals += 1;
                let is_last = self.coordinator_refusals >= COORDINATOR_ATTEMPTS;
                if is_last { Err(Ended::NoCoordinator) } else { Ok(()) }
            }
            Answer::Silence => Ok(()),
            Answer::Later(work) => {
                self.pending.push_front(work);
                Ok(())
            }
            Answer::Close(reason) => Err(Ended::Refused(reason)),
        }
    }

    /// Small responses are gathered. Others are written at once, and count as memory until then.
    async fn respond(
        &mut self,
        mut response: Response,
        reservation: Reservation,
    ) -> Result<(), Ended> {
        let (pause, encoded) = (reservation.pause, &mut response.encoded);
        let size = encoded.bytes.len() + encoded.gaps.iter().map(|gap| gap.size).sum::<usize>();
        if size <= FREE_SIZE && pause.is_zero() {
            drop(reservation);
            return Ok(self.output.push(&mut self.stream, response).await?);
        }
        if encoded.bytes.len() > FREE_SIZE {
            encoded.bytes.shrink_to_fit();
        }
        let memory = &self.account.memory;
        let unsent = memory.settle(reservation, encoded.bytes.len());
        let buffer = memory.try_take_send_buffer();
        let (output, stream) = (&mut self.output, &mut self.stream);
        output.is_frugal = buffer.is_none();
        let write = async {
            output.push(stream, response).await?;
            output.flush(stream).await.map_err(Ended::from)
        };
        tokio::select! {
            biased; // As in `flush`.
            written = write => written?,
            () = async { Box::pin(memory.outwait(&unsent, size)).await } => {
                return Err(Ended::Refused(UNREAD_REPLY.to_owned()));
            }
        }
        self.output.is_frugal = false;
        drop((unsent, buffer));
        if !pause.is_zero() {
            Box::pin(sleep(pause)).await;
        }
        Ok(())
    }
}

/// What a waiting connection is woken by.
enum Event {
    Answer(Answer),
    Read(io::Result<usize>),
    Timer,
    Stop,
}

/// Waits until the next request has its memory. Gives up if its client has left, so that retries do not pile up in the queue.
async fn admitted(frames: &mut Frames, stream: &mut Stream) -> io::Result<usize> {
    let abandoned = async {
        while !stream.is_read_closed() {
            sleep(Duration::from_secs(1)).await;
        }
        sleep(LAST_WAIT_MAX).await;
    };
    tokio::select! {
        biased; // A client that has closed only its sending side is served if possible.
        () = frames.admit() => Ok(1),
        () = abandoned => Ok(0),
    }
}

/// Polls once, without asking to be woken.
fn poll_now(work: &mut Work) -> Poll<Answer> {
    work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// Takes the answer at the front when it comes; never, where nothing is pending.
async fn front_answer(pending: &mut VecDeque<Work>) -> Answer {
    let answer = poll_fn(|context| match pending.front_mut() {
        Some(work) => work.as_mut().poll(context),
        None => Poll::Pending,
    })
    .await;
    pending.pop_front();
    answer
}
