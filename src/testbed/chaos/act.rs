//! What can be done to a node, for better or worse. `--command` names the same for a foreign cluster.

use clap::ValueEnum;

use crate::dev::Verb;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Act {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
    /// It ends, and its disks are empty.
    Wipe,
    /// It ends, and its disks have what was synced.
    PowerOff,
    PowerOn,
    FreezeDisk,
    /// Its disk stops and goes on all the time.
    SlowDisk,
    ThawDisk,
    FillDisk,
    EmptyDisk,
    /// Writing back fails.
    FailSync,
    ReadOnlyDisk,
    /// With the disk as it is now, it starts again.
    MendDisk,
    ClockAhead,
    ClockBehind,
    ClockRight,
    Cut,
    CutPair,
    Mute,
    Deaf,
    SlowLink,
    /// All that was done to the network is undone.
    Join,
    RemoveVoter,
    AddVoter,
    RotateCertificate,
    /// Succeeds once the node serves the new certificate.
    CheckCertificate,
}

/// Who can do it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Means {
    Supervisor(Verb),
    /// Of our own cluster.
    Directory,
    Volume,
    Clock(i64),
    Network,
    Quorum,
    Certificates,
}

/// A record of a client whose clock is right may be an hour ahead of a broker's.
const CLOCK_SHIFT_S: i64 = 1800;

impl Act {
    pub(super) fn means(self) -> Means {
        match self {
            Self::Kill => Means::Supervisor(Verb::Kill),
            Self::Stop => Means::Supervisor(Verb::Stop),
            Self::Start => Means::Supervisor(Verb::Start),
            Self::Pause => Means::Supervisor(Verb::Pause),
            Self::Resume => Means::Supervisor(Verb::Resume),
            Self::Wipe => Means::Directory,
            Self::PowerOff | Self::PowerOn | Self::FreezeDisk | Self::SlowDisk | Self::ThawDisk => {
                Means::Volume
            }
            Self::FillDisk | Self::EmptyDisk => Means::Volume,
            Self::FailSync | Self::ReadOnlyDisk | Self::MendDisk => Means::Volume,
            Self::ClockAhead => Means::Clock(CLOCK_SHIFT_S),
            Self::ClockBehind => Means::Clock(-CLOCK_SHIFT_S),
            Self::ClockRight => Means::Clock(0),
            Self::Cut | Self::CutPair | Self::Mute | Self::Deaf | Self::SlowLink | Self::Join => {
                Means::Network
            }
            Self::RemoveVoter | Self::AddVoter => Means::Quorum,
            Self::RotateCertificate | Self::CheckCertificate => Means::Certificates,
        }
    }
}

/// As it is typed.
pub(super) fn name_of(value: &impl ValueEnum) -> String {
    let name = value.to_possible_value().expect("none is hidden");
    name.get_name().to_owned()
}

/// All that there are.
pub(super) fn names_of<T: ValueEnum>(values: &[T]) -> String {
    values.iter().map(name_of).collect::<Vec<_>>().join(", ")
}
