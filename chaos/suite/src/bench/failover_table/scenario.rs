//! The scenarios and the systems of the table.

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum System {
    Keelstone,
    Kubernetes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scenario {
    /// The master that leads the store is killed.
    StoreLeader,
    /// The master that holds the Leases is killed.
    Holder,
    /// The same with --pods pods.
    Large,
    /// That master is frozen.
    Frozen,
    /// That master's link goes down.
    LinkDown,
    /// The masters are restarted in turn.
    Restart,
    /// A worker dies silently.
    Worker,
    /// The answer to a controller's write is lost.
    LostAnswer,
    /// --nodes hollow nodes overload one master.
    Overload,
}

impl Scenario {
    /// Whether nearly all of the scenario's time is a time-out, so that idle clusters beside it change no figure.
    pub fn mostly_waits(self, system: System) -> bool {
        matches!(self, Self::Frozen | Self::LinkDown | Self::Worker)
            || (self, system) == (Self::Holder, System::Kubernetes)
    }

    /// Kubernetes' rounds by default. They are few, because each lasts a fixed time-out and a start of kube-apiserver.
    pub fn kubernetes_rounds(self) -> u16 {
        match self {
            Self::StoreLeader | Self::LostAnswer => 5,
            Self::Holder | Self::Restart => 3,
            Self::Frozen | Self::LinkDown | Self::Worker => 2,
            Self::Large | Self::Overload => 1,
        }
    }
}
