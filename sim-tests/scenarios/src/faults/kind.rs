use std::{fmt, str::FromStr};

macro_rules! kinds {
    ($($(#[$about:meta])* $family:ident { $($kind:ident $name:literal,)* })*) => {
        /// The kinds of faults: one enumeration for each file that injects them, so that none is forgotten there.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($family($family),)* }

        $(
            $(#[$about])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum $family { $($kind,)* }
        )*

        impl Kind {
            pub const ALL: &[Self] = &[$($(Self::$family($family::$kind),)*)*];

            pub fn name(self) -> &'static str {
                match self { $($(Self::$family($family::$kind) => $name,)*)* }
            }
        }
    };
}

kinds! {
    /// Of links.
    Network {
        Partition "partition",
        IsolateLeader "isolate_leader",
        OneWay "one_way",
        Hold "hold",
        Reorder "reorder",
        SlowLink "slow_link",
        Reset "reset",
        Refuse "refuse",
    }
    /// Processes end, or others take their role.
    Process {
        Kill "kill",
        PowerLoss "power_loss",
        PowerCut "power_cut",
        Freeze "freeze",
        MoveLeader "move_leader",
        Gone "gone",
        LyingSync "lying_sync",
    }
    /// Of disks, beside the loss of power.
    Disk {
        Slow "slow_disk",
        Full "full_disk",
        IoErrors "io_errors",
        BitFlip "bit_flip",
        Misdirect "misdirect",
    }
    /// Of clocks.
    Clock {
        Jump "clock_jump",
        Drift "clock_drift",
        FastTimers "fast_timers",
    }
    /// Of the store's membership.
    Membership {
        ReplaceMember "replace_member",
        LoseDisk "lose_disk",
        Release "release",
    }
    /// Of the operator, in the scenario `operator`.
    Act {
        EmptyFolder "empty_folder",
        OldFolder "old_folder",
        ForeignFolder "foreign_folder",
        StaleFlags "stale_flags",
        StartTwice "start_twice",
        Add "add",
        Remove "remove",
        Replace "replace",
        Recover "recover",
        Restore "restore",
        NeedlessRecover "needless_recover",
        NeedlessRestore "needless_restore",
    }
    /// Of the operator and the machines, in the scenarios of the life cycle.
    Step {
        Found "found",
        Join "join",
        Leave "leave",
        RotateCertificates "rotate_certificates",
        RotateKey "rotate_key",
        ChangeNames "change_names",
        RestoreDirectory "restore_directory",
        RestoreBucket "restore_bucket",
        RestoreAgain "restore_again",
        ChangeAddress "change_address",
        CloneDisk "clone_disk",
        RollBack "roll_back",
        WrongClock "wrong_clock",
        WrongSetting "wrong_setting",
        NoWrites "no_writes",
        Months "months",
        ChangeSettings "change_settings",
        Upgrade "upgrade",
        Finalize "finalize",
    }
}

impl Kind {
    /// Nobody mends it, so that one at most may be had in a run: two are more than a quorum of three survives.
    pub fn lasts(self) -> bool {
        matches!(self, Self::Disk(Disk::BitFlip | Disk::Misdirect) | Self::Process(Process::Gone))
    }

    /// The cluster may have to do without a member even after all is healed.
    pub fn costs_a_member(self) -> bool {
        self.lasts() || matches!(self, Self::Membership(_))
    }

    /// Mixed seeds draw it for their schedules; else it is only planted, or a scenario asks for it.
    pub fn is_drawn(self) -> bool {
        !matches!(self, Self::Process(Process::LyingSync) | Self::Network(Network::Refuse) | Self::Step(_))
    }
}

/// One fault of a schedule. As text: `1500 +900 partition m1-m2 m1-m3`, `4000 +0 power_cut m2 =3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// From the beginning of the run.
    pub at_ms: u64,
    pub for_ms: u64,
    pub kind: Kind,
    /// The hosts that it strikes, unless it strikes links.
    pub hosts: Vec<String>,
    /// The links that a network fault strikes; `one_way` loses the messages from the first host to the second, and
    /// `refuse` resets their connections and refuses new ones from the first.
    pub links: Vec<(String, String)>,
    /// How much; the kind says of what.
    pub amount: i64,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} +{} {}", self.at_ms, self.for_ms, self.kind.name())?;
        self.hosts.iter().try_for_each(|host| write!(f, " {host}"))?;
        self.links.iter().try_for_each(|(a, b)| write!(f, " {a}-{b}"))?;
        if self.amount != 0 {
            write!(f, " ={}", self.amount)?;
        }
        Ok(())
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not `<at ms> +<for ms> <kind> <hosts or links> [=<amount>]`");
        let mut words = text.split_whitespace();
        let at_ms = words.next().and_then(|w| w.parse().ok()).ok_or_else(wrong)?;
        let for_ms = words.next().and_then(|w| w.strip_prefix('+')?.parse().ok()).ok_or_else(wrong)?;
        let name = words.next().ok_or_else(wrong)?;
        let kind = *Kind::ALL.iter().find(|kind| kind.name() == name).ok_or_else(wrong)?;
        let mut fault = Self { at_ms, for_ms, kind, hosts: Vec::new(), links: Vec::new(), amount: 0 };
        for word in words {
            if let Some(amount) = word.strip_prefix('=') {
                fault.amount = amount.parse().map_err(|_| wrong())?;
            } else if let Some((a, b)) = word.split_once('-') {
                fault.links.push((a.to_owned(), b.to_owned()));
            } else {
                fault.hosts.push(word.to_owned());
            }
        }
        Ok(fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_reads_back_as_it_was_written() {
        for text in ["1500 +900 partition m1-m2 m1-m3", "4000 +0 power_cut m2 =3", "7 +80 clock_jump m1 =-2000"] {
            assert_eq!(text.parse::<Fault>().unwrap().to_string(), text);
        }
        for wrong in ["", "1 2 kill m1", "1 +2 nonsense m1", "1 +2 kill m1 =x"] {
            assert!(wrong.parse::<Fault>().is_err(), "{wrong}");
        }
    }
}
