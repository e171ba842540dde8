//! What is broken, in which order, and how it is healed.

use std::time::Duration;

use clap::ValueEnum;

use super::act::{Act, Means, name_of};
use super::barrier::Rule;
use super::mishaps::Mishap;
use super::partial::Partial;
use super::recorder::Recorder;
use super::replicas::wait_for_all_copies;
use super::victim::{Ground, Victim};
use super::witness::{Observation, Witness};
use crate::checker::{Event, Fault};
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::client::Client;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum FaultKind {
    /// A node is killed (SIGKILL) and restarted
    Kill,
    /// A node is paused (SIGSTOP) and resumed
    Pause,
    /// A node is restarted with a controlled shutdown
    Restart,
    /// All nodes are killed at once
    KillAll,
    /// All nodes but one are killed
    KillMajority,
    /// All nodes but one are paused
    PauseMajority,
    /// Each node in turn is restarted with a controlled shutdown
    RollingRestart,
    /// A node is killed and restarted with empty disks
    Wipe,
    /// A node loses power and its unsynced writes
    PowerLoss,
    /// All nodes lose power at once
    PowerLossAll,
    /// A node's disk hangs
    FreezeDisk,
    /// A node's disk stalls intermittently
    SlowDisk,
    /// A node's disk is full
    FullDisk,
    /// Writeback and fsync fail on a node's disk
    FailSync,
    /// A node's disk becomes read-only
    ReadOnlyDisk,
    /// A node's wall clock is half an hour ahead
    ClockAhead,
    /// A node's wall clock is half an hour behind
    ClockBehind,
    /// A voter is removed from the quorum and added again
    Membership,
    /// A node is partitioned from all others
    Cut,
    /// Two nodes are partitioned from each other only
    CutPair,
    /// A node's outgoing peer traffic is blocked
    Mute,
    /// A node's incoming peer traffic is blocked
    Deaf,
    /// A node's peer traffic is delayed
    SlowLink,
    /// A node starts on an earlier copy of its data
    RestoreOldCopy,
    /// A node starts without one of its files
    LoseFile,
    /// A node starts with wrong values in a well-formed checkpoint
    WrongCheckpoint,
    /// A copy of a node runs beside it on other addresses
    CloneNode,
    /// restore-old-copy while all nodes are killed
    RestoreOldCopyKillAll,
    /// lose-file while all nodes are killed
    LoseFileKillAll,
    /// wrong-checkpoint while all nodes are killed
    WrongCheckpointKillAll,
    /// clone-node while all nodes start after they were killed
    CloneNodeKillAll,
    /// A running node's key and certificate are replaced; it must serve the new ones
    RotateCertificate,
    /// Connections to a node's peer port hang; its own connections work
    ClosePort,
    /// Connections to a node's peer port are refused; its own connections work
    RefusePort,
    /// A node's connections to other nodes hang; theirs to it work
    NoDialling,
    /// A node's connections to other nodes are closed at once; theirs to it work
    RefuseDialling,
    /// Only the replica streams of a node's followers hang
    CutReplication,
    /// A node's peer connections hang at the first write above 1500 bytes
    DropLarge,
    /// Only the connections that bring a node the metadata log hang
    NoMetadata,
    /// Each disk sync of a node takes 0.4 s longer
    SlowSync,
    /// A node is paused for 1.5 s in every 3.5 s
    Stalls,
}

/// Each mishap, its fault, and that fault combined with kill-all.
const MISHAPS: [(Mishap, FaultKind, FaultKind); 4] = [
    (Mishap::OldCopy, FaultKind::RestoreOldCopy, FaultKind::RestoreOldCopyKillAll),
    (Mishap::LostFile, FaultKind::LoseFile, FaultKind::LoseFileKillAll),
    (Mishap::WrongCheckpoint, FaultKind::WrongCheckpoint, FaultKind::WrongCheckpointKillAll),
    (Mishap::Clone, FaultKind::CloneNode, FaultKind::CloneNodeKillAll),
];

impl FaultKind {
    pub(super) fn mishap(self) -> Option<Mishap> {
        let found = MISHAPS.iter().find(|(_, alone, combined)| [alone, combined].contains(&&self));
        found.map(|(mishap, ..)| *mishap)
    }

    pub(super) fn partial(self) -> Option<Partial> {
        Some(match self {
            Self::ClosePort => Partial::Network(Rule::Inbound { refuses: false }),
            Self::RefusePort => Partial::Network(Rule::Inbound { refuses: true }),
            Self::NoDialling => Partial::Network(Rule::Outbound { refuses: false }),
            Self::RefuseDialling => Partial::Network(Rule::Outbound { refuses: true }),
            Self::CutReplication => Partial::Network(Rule::Replication),
            Self::DropLarge => Partial::Network(Rule::DropLarge),
            Self::NoMetadata => Partial::Network(Rule::Metadata),
            Self::SlowSync => Partial::SlowSync,
            Self::Stalls => Partial::Stalls,
            _ => return None,
        })
    }

    pub(super) fn with_kill_all(self) -> Option<Self> {
        MISHAPS.iter().find(|(_, alone, _)| *alone == self).map(|(.., combined)| *combined)
    }

    pub(super) fn is_with_kill_all(self) -> bool {
        MISHAPS.iter().any(|(.., combined)| *combined == self)
    }

    /// How it is made, and healed.
    fn acts(self) -> (Act, Act) {
        match self {
            Self::Kill | Self::KillAll | Self::KillMajority => (Act::Kill, Act::Start),
            Self::Pause | Self::PauseMajority => (Act::Pause, Act::Resume),
            Self::Restart | Self::RollingRestart => (Act::Stop, Act::Start),
            Self::Wipe => (Act::Wipe, Act::Start),
            Self::PowerLoss | Self::PowerLossAll => (Act::PowerOff, Act::PowerOn),
            Self::FreezeDisk => (Act::FreezeDisk, Act::ThawDisk),
            Self::SlowDisk => (Act::SlowDisk, Act::ThawDisk),
            Self::FullDisk => (Act::FillDisk, Act::EmptyDisk),
            Self::FailSync => (Act::FailSync, Act::MendDisk),
            Self::ReadOnlyDisk => (Act::ReadOnlyDisk, Act::MendDisk),
            Self::ClockAhead => (Act::ClockAhead, Act::ClockRight),
            Self::ClockBehind => (Act::ClockBehind, Act::ClockRight),
            Self::Membership => (Act::RemoveVoter, Act::AddVoter),
            Self::Cut => (Act::Cut, Act::Join),
            Self::CutPair => (Act::CutPair, Act::Join),
            Self::Mute => (Act::Mute, Act::Join),
            Self::Deaf => (Act::Deaf, Act::Join),
            Self::SlowLink => (Act::SlowLink, Act::Join),
            Self::RotateCertificate => (Act::RotateCertificate, Act::CheckCertificate),
            // `mishaps` makes these. They need what a wipe needs: the node's directory and two other replicas.
            Self::RestoreOldCopy
            | Self::LoseFile
            | Self::WrongCheckpoint
            | Self::CloneNode
            | Self::RestoreOldCopyKillAll
            | Self::LoseFileKillAll
            | Self::WrongCheckpointKillAll
            | Self::CloneNodeKillAll => (Act::Wipe, Act::Start),
            // `partial` makes these. Like a pause, they need no volume and accompany no other fault.
            Self::ClosePort
            | Self::RefusePort
            | Self::NoDialling
            | Self::RefuseDialling
            | Self::CutReplication
            | Self::DropLarge
            | Self::NoMetadata
            | Self::SlowSync
            | Self::Stalls => (Act::Pause, Act::Resume),
        }
    }

    /// It takes a copy away for good: every record must have its other copies before, and afterwards again.
    pub(super) fn needs_all_copies(self) -> bool {
        self == Self::Wipe || self.mishap().is_some()
    }

    /// Nodes have to get ready while it lasts, so the network must be well.
    fn is_alone(self) -> bool {
        self.needs_all_copies()
            || self.partial().is_some()
            || matches!(self, Self::Membership | Self::RollingRestart)
    }

    pub(super) fn needs_volumes(self) -> bool {
        self.acts().0.means() == Means::Volume
    }

    fn is_of_network(self) -> bool {
        self.acts().0.means() == Means::Network
    }

    /// Why the victim cannot suffer it.
    pub(super) fn cannot(self, victim: &Victim) -> Option<String> {
        let needs_proxy = matches!(self.partial(), Some(Partial::Network(_))) || self.mishap() == Some(Mishap::Clone);
        if let Some(why) = victim.lacks_proxy().filter(|_| needs_proxy) {
            return Some(why);
        }
        if let Some(partial) = self.partial() {
            return partial.cannot(victim).map(str::to_owned);
        }
        if self.mishap().is_some() && matches!(victim.ground, Ground::Foreign { .. }) {
            return Some("it needs the nodes' files; leave --bootstrap out".to_owned());
        }
        let (begin, heal) = self.acts();
        victim.cannot(begin).or_else(|| victim.cannot(heal))
    }
}

/// One fault, drawn: what, whom, for how long, and what comes after.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Drawn {
    pub(super) kind: FaultKind,
    pub(super) targets: Vec<i32>,
    /// Something that is wrong with the network at the same time.
    pub(super) network: Option<(FaultKind, Vec<i32>)>,
    pub(super) lasts: Duration,
    /// Without a fault, after it was healed.
    pub(super) rest: Duration,
}

impl Drawn {
    /// Breaks, waits, heals. When it returns, the nodes say that they are ready.
    pub(super) async fn inflict(
        &self,
        victim: &Victim,
        client: &Client,
        recorder: &Recorder,
        witness: Option<&Witness>,
    ) -> Result<(), Failure> {
        let network = self.network.as_ref().map(|(kind, targets)| (*kind, &targets[..]));
        // The network comes first, also in healing: a node that starts again must be able to get ready.
        let parts: Vec<_> = network.into_iter().chain([(self.kind, &self.targets[..])]).collect();
        for (kind, targets) in &parts {
            let at = Duration::from_micros(recorder.now_us()).as_secs_f64();
            say(format_args!("{at:>7.1} s  {} {}", name_of(kind), nodes(targets)));
        }
        if self.kind == FaultKind::RollingRestart {
            let ((begin, heal), begin_us) = (self.kind.acts(), recorder.now_us());
            for id in self.targets.chunks(1) {
                let mut observation = Observation::prepare(witness, begin, id).await?;
                let stopped =
                    observation.confirm(Box::pin(victim.act_on_all(begin, id, client))).await;
                let started = victim.act_on_all(heal, id, client).await;
                stopped.and(started.map_err(not_undone(self.kind, id)))?;
                observation.confirm_undone().await.map_err(not_undone(self.kind, id))?;
                // As anybody does who restarts a cluster.
                wait_for_all_copies(&client.admin(), victim, None).await?;
            }
            record(recorder, self.kind, &self.targets, begin_us);
            return Ok(());
        }
        let mut observations = Vec::new();
        for &(kind, targets) in &parts {
            observations.push(Observation::prepare(witness, kind.acts().0, targets).await?);
        }
        let (begin_us, mut happened) = (recorder.now_us(), 0);
        let breaking = async {
            for (&(kind, targets), observation) in parts.iter().zip(&mut observations) {
                let acting = Box::pin(victim.act_on_all(kind.acts().0, targets, client));
                observation.confirm(acting).await?;
                happened += 1;
            }
            tokio::time::sleep(self.lasts).await;
            Ok(())
        };
        // What failed may have been done in part: all is healed, whatever happens.
        let mut done = breaking.await;
        let mut all_healed = Ok(());
        for (index, &(kind, targets)) in parts.iter().enumerate() {
            let heal = kind.acts().1;
            let healed = victim.act_on_all(heal, targets, client).await;
            if let (Act::CheckCertificate, Ok(()), Err(failure)) = (heal, &done, &healed) {
                recorder.record_violation(&format!("after {}: {failure}", name_of(&kind)));
                done = healed;
            } else {
                all_healed = all_healed.and(healed.map_err(not_undone(kind, targets)));
            }
            if index < happened {
                record(recorder, kind, targets, begin_us);
            }
        }
        if all_healed.is_ok() {
            for ((kind, targets), observation) in parts.into_iter().zip(observations) {
                done =
                    done.and(observation.confirm_undone().await.map_err(not_undone(kind, targets)));
            }
        }
        done.and(all_healed)
    }
}

fn not_undone(kind: FaultKind, targets: &[i32]) -> impl Fn(Failure) -> Failure {
    let fault = format!("{} of {}", name_of(&kind), nodes(targets));
    move |why| Failure::refused(format!("{fault} could not be undone: {why}"))
}

fn record(recorder: &Recorder, kind: FaultKind, targets: &[i32], begin_us: u64) {
    let (name, target) = (name_of(&kind), nodes(targets));
    recorder.record(&Event::Fault(Fault { name, target, begin_us, end_us: recorder.now_us() }));
}

fn nodes(targets: &[i32]) -> String {
    let ids: Vec<String> = targets.iter().map(ToString::to_string).collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.join(","))
}

/// Each kind so many times, by turns, and nothing else at the same time.
pub(super) fn by_turns(kinds: &[FaultKind], ids: &[i32], times: u32) -> Vec<Drawn> {
    /// Long enough for everybody to notice.
    const LASTS: Duration = Duration::from_secs(3);
    const REST: Duration = Duration::from_secs(1);
    let mut dice = Dice::new(1);
    let kinds = (0..times).flat_map(|_| kinds);
    let drawn = kinds.filter_map(|&kind| {
        let targets = dice.targets(kind, ids)?;
        Some(Drawn { kind, targets, network: None, lasts: LASTS, rest: REST })
    });
    drawn.collect()
}

/// Draws faults, the same for the same seed.
#[derive(Debug)]
pub(super) struct Dice(u64);

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        // xorshift64 stays where it is at zero.
        Self(seed.max(1))
    }

    fn below(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % sides
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        let index = self.below(from.len().max(1) as u64);
        from.get(usize::try_from(index).ok()?).copied()
    }

    fn milliseconds(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.below(to - from))
    }

    /// `None` without a kind or a node to choose from.
    pub(super) fn draw(&mut self, kinds: &[FaultKind], ids: &[i32]) -> Option<Drawn> {
        let kind = self.pick(kinds)?;
        let targets = self.targets(kind, ids)?;
        let of_network = kinds.iter().copied().filter(|kind| kind.is_of_network());
        let of_network: Vec<FaultKind> = of_network.collect();
        let mut network = None;
        // One of three comes with a bad network.
        if self.below(3) == 0 && !kind.is_of_network() && !kind.is_alone() {
            network = self.pick(&of_network);
        }
        let network = match network {
            Some(kind) => Some((kind, self.targets(kind, ids)?)),
            None => None,
        };
        // Shorter than a session, and longer.
        let lasts = self.milliseconds(100, 6_000);
        // Sometimes the next fault meets replicas that still catch up.
        let rest = self.milliseconds(200, 5_000);
        Some(Drawn { kind, targets, network, lasts, rest })
    }

    fn targets(&mut self, kind: FaultKind, ids: &[i32]) -> Option<Vec<i32>> {
        let one = self.pick(ids)?;
        let other = self.pick(ids)?;
        Some(match kind {
            FaultKind::CutPair if other == one => ids.iter().copied().take(2).collect(),
            FaultKind::CutPair => vec![one, other],
            FaultKind::KillAll | FaultKind::PowerLossAll | FaultKind::RollingRestart => {
                ids.to_vec()
            }
            FaultKind::KillMajority | FaultKind::PauseMajority => {
                ids.iter().copied().filter(|id| *id != one).collect()
            }
            _ => vec![one],
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Protocol;

    #[tokio::test]
    async fn a_fault_that_fails_halfway_is_healed() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let commands = [
            (Act::Pause, "test {} != 3".to_owned()),
            (Act::Resume, format!("touch {}", path("resumed-{}").display())),
        ];
        let ground = Ground::Foreign { commands: commands.into() };
        let victim = Victim::new(vec![1, 2, 3], ground, Protocol::Native);
        let kind = FaultKind::PauseMajority;
        let (lasts, rest) = (Duration::ZERO, Duration::ZERO);
        let drawn = Drawn { kind, targets: vec![2, 3], network: None, lasts, rest };
        let recorder = Recorder::create(&path("history")).unwrap();
        drawn.inflict(&victim, &Client::of_nobody(), &recorder, None).await.unwrap_err();
        assert!(path("resumed-2").exists() && path("resumed-3").exists());
    }

    #[test]
    fn a_seed_draws_the_same_again_and_every_kind_in_the_end() {
        let ids = [1, 2, 3];
        let kinds = FaultKind::value_variants();
        let draw = |seed| {
            let mut dice = Dice::new(seed);
            (0..400).filter_map(|_| dice.draw(kinds, &ids)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        for kind in kinds {
            assert!(draw(7).iter().any(|drawn| drawn.kind == *kind), "{kind:?}");
        }
        let majority = draw(7).into_iter().find(|drawn| drawn.kind == FaultKind::PauseMajority);
        assert_eq!(majority.unwrap().targets.len(), 2);
        assert!(draw(7).iter().any(|drawn| drawn.network.is_some()));
        assert_eq!(Dice::new(0).draw(&[], &ids), None);
    }
}
