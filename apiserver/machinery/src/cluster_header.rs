//! The header by which a client and an API server make sure that they are of one cluster. Its value is the uid of the
//! namespace `kube-system`.

/// In a request, the cluster that the client expects; in the response to such a request, the cluster of the server.
pub const CLUSTER_HEADER: &str = "keelstone-cluster";
/// In a request, any cluster will do; in a response, the server does not know its cluster yet.
pub const ANY_CLUSTER: &str = "*";
