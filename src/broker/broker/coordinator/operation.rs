//! Requests in the queue of a shard, and how their answers leave.

use tokio::sync::oneshot;

use crate::broker::transactions::Demand;
use crate::coordinator::{Changes, Context, StateMachine, Ticket};
use crate::protocol::ErrorCode;
use crate::storage::{TransactionMarker, VerificationGuard};

/// Called once: what the answer tells of is committed, or is not known to be.
pub(super) type Answer = Box<dyn FnOnce(Result<(), ErrorCode>) + Send>;
pub(super) type Reply<R> = oneshot::Sender<Result<R, ErrorCode>>;

/// Decides, or answers with a refusal and gives nothing back.
pub(super) type Now<M> =
    dyn FnOnce(Result<(&mut M, &Context<'_>), ErrorCode>) -> Option<(Changes<M>, Answer)> + Send;
type Late<M> = dyn FnOnce(&mut M, Ticket, &Context<'_>) -> Changes<M> + Send;

pub(super) enum Operation<M: StateMachine> {
    /// Only looks.
    Read(Box<Now<M>>),
    /// With the guard of the transaction that its records are part of.
    Now(Box<Now<M>>, Option<VerificationGuard>),
    /// Ends a transaction in the partition.
    End(TransactionMarker, Demand, Reply<()>),
    /// Its reply is kept until a later operation has it.
    Late(Box<Late<M>>, Reply<M::Late>),
}

impl<M: StateMachine> Operation<M> {
    pub(super) fn read<R: Send + 'static>(
        look: impl FnOnce(&M, &Context<'_>) -> R + Send + 'static,
    ) -> (Self, oneshot::Receiver<Result<R, ErrorCode>>) {
        let (run, receiver) = run(|machine, context| (Changes::none(), look(machine, context)));
        (Self::Read(run), receiver)
    }

    pub(super) fn now<R: Send + 'static>(
        guard: Option<VerificationGuard>,
        decide: impl FnOnce(&mut M, &Context<'_>) -> (Changes<M>, R) + Send + 'static,
    ) -> (Self, oneshot::Receiver<Result<R, ErrorCode>>) {
        let (run, receiver) = run(decide);
        (Self::Now(run, guard), receiver)
    }

    pub(super) fn late(
        decide: impl FnOnce(&mut M, Ticket, &Context<'_>) -> Changes<M> + Send + 'static,
    ) -> (Self, oneshot::Receiver<Result<M::Late, ErrorCode>>) {
        let (sender, receiver) = oneshot::channel();
        (Self::Late(Box::new(decide), sender), receiver)
    }

    pub(super) fn refuse(self, code: ErrorCode) {
        match self {
            Self::Read(run) | Self::Now(run, _) => {
                run(Err(code));
            }
            Self::Late(_, sender) => refuse(sender, code),
            Self::End(_, _, sender) => refuse(sender, code),
        }
    }
}

fn run<M: StateMachine, R: Send + 'static>(
    decide: impl FnOnce(&mut M, &Context<'_>) -> (Changes<M>, R) + Send + 'static,
) -> (Box<Now<M>>, oneshot::Receiver<Result<R, ErrorCode>>) {
    let (sender, receiver) = oneshot::channel();
    let run = |machine: Result<(&mut M, &Context<'_>), ErrorCode>| match machine {
        Ok((machine, context)) => {
            let (changes, reply) = decide(machine, context);
            Some((changes, answer(sender, reply)))
        }
        Err(code) => {
            refuse(sender, code);
            None
        }
    };
    (Box::new(run), receiver)
}

/// Sends the reply, unless what it tells of has failed. Whoever does not wait any more does not need to know.
pub(super) fn answer<R: Send + 'static>(sender: Reply<R>, reply: R) -> Answer {
    Box::new(move |committed| {
        let _ = sender.send(committed.map(|()| reply));
    })
}

pub(super) fn refuse<R>(sender: Reply<R>, code: ErrorCode) {
    // As above.
    let _ = sender.send(Err(code));
}
