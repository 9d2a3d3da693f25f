//! The reasons why a node does not enforce policies, in the operator's words.

/// The causes, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// No part of this node was started for it.
    NoServiceProxy,
    /// The part that enforces policies has ended.
    Stopped,
    /// The API refuses to show policies or pods.
    Forbidden,
    /// The kernel does not take the rules.
    PacketFilter,
    /// The packet filter does not see traffic between the pods of this node.
    BridgeNetfilter,
    /// The API does not answer, or does not know the certificate.
    Unreadable,
    /// The API leaves out a policy that it cannot read.
    DamagedPolicy,
    /// The rules for the pods' ports on the bridge cannot be written.
    BridgePorts,
}

/// Why policies are not enforced on this node, or not wholly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// One word, as conditions have it.
    pub reason: &'static str,
    /// The cause and the next step.
    pub message: String,
}

impl Cause {
    /// True if rules that were planned for a pod do not isolate it.
    pub(super) fn voids_rules(self) -> bool {
        matches!(self, Self::Stopped | Self::PacketFilter | Self::BridgeNetfilter)
    }

    /// `error` has the words of the program or the API that failed.
    pub(super) fn problem(self, error: &str) -> Problem {
        let (reason, what, next) = match self {
            Self::NoServiceProxy => (
                "NoServiceProxy",
                "Network policies are not enforced: the agent runs no service proxy",
                "Run the agent as root, with nft installed",
            ),
            Self::Stopped => (
                "EnforcementStopped",
                "Network policies are not enforced for new pods: the policy controller has exited",
                "See the log of the agent",
            ),
            Self::Forbidden => (
                "Forbidden",
                "Network policies are not enforced: this node may not read policies and pods",
                "Give the agent --services-kubeconfig (keelstone proxy: --kubeconfig) with a certificate of the user \
                 system:kube-proxy",
            ),
            Self::PacketFilter => (
                "PacketFilterFailed",
                "Network policies are not enforced: their rules cannot be written",
                "Check that nft is installed, that the kernel has nf_tables and that the process is root",
            ),
            Self::BridgeNetfilter => (
                "NoBridgeNetfilter",
                "Network policies are not enforced between the pods of this node: the packet filter does not see bridges",
                "Run modprobe br_netfilter, and set net.bridge.bridge-nf-call-iptables and -ip6tables to 1",
            ),
            Self::Unreadable => (
                "PoliciesUnreadable",
                "Changes of network policies are not enforced: they cannot be read",
                "Check the masters, and the addresses and the certificate in --services-kubeconfig",
            ),
            Self::DamagedPolicy => (
                "DamagedPolicy",
                "A network policy may not be enforced: a master cannot read it",
                "Run kubectl get networkpolicies -A, whose warning names the policy and the next step",
            ),
            Self::BridgePorts => (
                "BridgeRulesFailed",
                "Network policies are not enforced for link-local and forged addresses: the bridge's rules cannot be written",
                "Check that the kernel is 4.20 or newer and has nf_tables for bridges",
            ),
        };
        // Further lines of nft's errors repeat the transaction.
        let error = error.lines().next().map(|line| format!(" ({line})")).unwrap_or_default();
        Problem { reason, message: format!("{what}{error}. {next}.") }
    }
}
