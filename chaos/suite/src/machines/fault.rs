//! The ways in which a host is lost, and how it comes back.

use std::time::Instant;

use nix::sys::signal::Signal;

use super::Machines;
use crate::failure::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL to all processes of the host: its kernel closes their connections.
    Kill,
    /// SIGSTOP to all of them: connections are accepted and never answered.
    Freeze,
    /// The host's port on the bridge goes down: every packet is lost.
    LinkDown,
}

impl Fault {
    /// What the fault has done to its victim.
    pub fn participle(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::Freeze => "frozen",
            Self::LinkDown => "unplugged",
        }
    }
}

impl Machines {
    /// Injects a fault; returns the moment just before it.
    pub fn inject(&mut self, fault: Fault, host: &str) -> Outcome<Instant> {
        let begun = Instant::now();
        match fault {
            Fault::Kill => self.signal(host, Signal::SIGKILL)?,
            Fault::Freeze => self.signal(host, Signal::SIGSTOP)?,
            Fault::LinkDown => self.bed.set_link(host, false)?,
        }
        Ok(begun)
    }

    /// From now on, only the packets of these senders to these receivers are lost.
    pub fn cut(&self, pairs: &[(&str, &str)]) -> Outcome<()> {
        let addresses = pairs.iter().map(|(from, to)| Ok((self.host(from)?.address, self.host(to)?.address)));
        self.bed.firewall().cut("partition", addresses.collect::<Outcome<Vec<_>>>()?)
    }

    /// Lets a frozen host go on where it was.
    pub fn thaw(&mut self, host: &str) -> Outcome<()> {
        self.signal(host, Signal::SIGCONT)
    }

    /// Kills all that runs on a host, its containers too.
    pub async fn power_off(&mut self, host: &str) -> Outcome<()> {
        for process in self.processes.remove(host).unwrap_or_default() {
            process.kill().await?;
        }
        self.target.lose(self.host(host)?).await
    }

    /// Brings a host back from any fault, as a reboot does.
    pub async fn reboot(&mut self, host: &str) -> Outcome<()> {
        self.power_off(host).await?;
        self.bed.set_link(host, true)?;
        self.start_host(host).await
    }

    /// Stops a host's processes with SIGTERM, the last one that was started first.
    pub async fn stop(&mut self, host: &str) -> Outcome<()> {
        for process in self.processes.remove(host).unwrap_or_default().into_iter().rev() {
            process.stop().await?;
        }
        Ok(())
    }

    fn signal(&mut self, host: &str, signal: Signal) -> Outcome<()> {
        self.processes.get_mut(host).into_iter().flatten().try_for_each(|process| process.signal(signal))
    }
}
