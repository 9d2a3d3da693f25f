//! Names, bounds and periods of this crate.

/// The table of nftables for Services, in each address family ...
pub const SERVICES_TABLE: &str = "keelstone";
/// ... that for network policies ...
pub const POLICY_TABLE: &str = "keelstone-policy";
/// ... and that which gives the packets of pods their node's address.
pub const PODS_TABLE: &str = "keelstone-pods";

/// Changes are collected for so long after a table was written. One that comes later is written at once.
pub const COLLECT_MS: u64 = 1_000;
/// Chains that are no longer used are deleted after so long: kernels before 6.2 refuse it earlier.
pub const EMPTIED_MS_MIN: u64 = 1_000;
/// A table that could not be written is tried again after this long, then twice as long each time ...
pub const RETRY_MS_MIN: u64 = 1_000;
/// ... up to this.
pub const RETRY_MS_MAX: u64 = 30_000;
/// How often the proxy checks that its tables are still there: firewalls like to flush all there are.
pub const CHECK_INTERVAL_MS: u64 = 30_000;
#[deprecated(since = "0.2.0", note = "use `CHECK_INTERVAL_MS`")]
pub const LOOK_MS: u64 = CHECK_INTERVAL_MS;
/// A change that waits for longer makes the proxy unhealthy.
pub const UNHEALTHY_MS: u64 = 60_000;
/// Parts planned before other tasks get their turn.
pub const PARTS_AT_A_TIME: usize = 100;
/// Connections to one of the proxy's servers at a time; more wait in the kernel's queue.
pub const CONNECTIONS_MAX: usize = 64;
/// A port that another process has is tried again after this long.
pub const LISTEN_RETRY_MS: u64 = 1_000;
/// The number of bytes that are kept of an error of `nft`.
pub const ERROR_BYTES_MAX: usize = 2_000;
/// How often the proxy checks that it can read NetworkPolicies, also at an API server that does not serve them yet ...
pub const UNSERVED_MS: u64 = 60_000;
/// ... and so often while it cannot.
pub const UNREADABLE_RETRY_MS: u64 = 5_000;
/// A policy that needs more rules in the kernel, for its peers and its ports together, allows nothing ...
pub const POLICY_RULES_MAX: usize = 1_000;
/// ... and so does a policy with more different selectors of peers: each is a set that may hold all pods of the cluster.
pub const POLICY_SELECTORS_MAX: usize = 100;
/// A Service with more addresses times ports times endpoints is not served.
pub const SERVICE_ELEMENTS_MAX: usize = 100_000;
/// With session affinity an endpoint has a set and a chain of its own, and counts as so many elements.
pub const AFFINITY_ELEMENTS: usize = 10;
/// The event of a warning is repeated after so long: soon enough to raise the count of the first.
pub const WARNING_REPEAT_S: u64 = 540;
/// One try to start a new pod waits at most so long until the rules of policies are there for it.
pub const COVER_MS_MAX: u64 = 5_000;
/// The kernel keeps an address of a load balancer for so long after the proxy has renewed it: longer than masters take to
/// notice that a node is gone (50 s by default), so that the address is never nowhere.
pub const ADDRESS_S: u64 = 120;
/// ... which it does this often.
pub const ADDRESS_RENEW_S: u64 = 30;
/// Neighbours are told again of a new address after this pause, then after twice as long each time.
pub const ANNOUNCE_FIRST_MS: u64 = 500;
/// An address that could not be announced is tried again after this long.
pub const ANNOUNCE_RETRY_MS: u64 = 2_000;
/// Packets read at a time in search of other machines' announcements. More wait in the kernel's queue, which drops the rest.
pub(crate) const ANNOUNCEMENTS_READ_MAX: usize = 1_024;
/// A node that starts records no event about its policies for so long: its masters may be starting too.
pub const START_GRACE_S: u64 = 30;
/// The kernel's table of connections gets so many entries for each processor, within the two bounds, as with kube-proxy.
pub(crate) const CONNTRACK_ENTRIES_PER_CORE: usize = 32_768;
pub(crate) const CONNTRACK_ENTRIES_MIN: usize = 131_072;
pub(crate) const CONNTRACK_ENTRIES_MAX: usize = 1_048_576;

/// The table of nftables that guards the tunnel of an address family.
pub(crate) const TUNNEL_TABLE: &str = "keelstone-tunnel";
/// IANA's port. flannel and Cilium use 8472.
pub(crate) const VXLAN_PORT: u16 = 4789;
/// Not 51820, which the machine's own VPN may have.
pub(crate) const WIREGUARD_PORT: u16 = 51875;
/// A silent peer gets a packet this often, so that NAT keeps the way back open.
pub(crate) const WIREGUARD_KEEPALIVE_S: u16 = 25;
/// A machine's key is replaced at this age. WireGuard itself replaces the keys of a session every two minutes.
pub(crate) const WIREGUARD_KEY_S_MAX: u64 = 7 * 86_400;
/// IPv6 needs this much. On a narrower path, the tunnel's own packets are fragmented.
pub(crate) const TUNNEL_MTU_MIN: u32 = 1_280;
/// Assumed for a peer to whose address there is no route, as behind NAT.
pub(crate) const ETHERNET_MTU: u32 = 1_500;
/// The routing table for replies through a tunnel, and the bit that marks them and their connections. kube-proxy, the
/// CNI plugin portmap, Calico and Tailscale use other bits.
pub(crate) const REPLIES_TABLE: &str = "7500";
pub(crate) const REPLIES_MARK: u32 = 0x1000;
/// The bit that [`crate::frame::MASQUERADE`] sets.
pub(crate) const MASQUERADE_MARK: u32 = 0x4000;
/// The metric of the routes that refuse unencrypted packets: any other route to the same range comes first.
pub(crate) const CLOSED_METRIC: u32 = 7_500;
/// Routes and tunnels that could not be set up are tried again after this long.
pub(crate) const ROUTES_RETRY_MS: u64 = 10_000;
/// Routes to pods wait at most so long for the masters' addresses and keys, which a client may have no right to read.
pub(crate) const MASTERS_WAIT_MS_MAX: u64 = 10_000;
