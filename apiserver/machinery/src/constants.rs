//! The bounds of the API machinery; reaching one is an answer to the client, never memory without end.

/// Longest name of a DNS label, and of a label's value.
pub const DNS_LABEL_BYTES_MAX: usize = 63;
/// Longest DNS subdomain name.
pub const DNS_SUBDOMAIN_BYTES_MAX: usize = 253;
/// Longest name part of a qualified name (label keys, annotation keys).
pub const QUALIFIED_NAME_BYTES_MAX: usize = 63;
/// All annotations of one object, keys and values.
pub const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;
/// Longest name of a service port.
pub const PORT_NAME_BYTES_MAX: usize = 15;
/// Longest field manager name.
pub const FIELD_MANAGER_BYTES_MAX: usize = 128;
/// Operations in one JSON patch.
pub const JSON_PATCH_OPERATIONS_MAX: usize = 10_000;
/// Bytes that one JSON patch may copy, or move to a deeper place; more are a 413.
pub const JSON_PATCH_COPY_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Items that one JSON patch may shift by inserting into lists and removing from them; more are a 413.
pub const JSON_PATCH_SHIFTED_ITEMS_MAX: usize = 100_000_000;
/// Bytes of the list items that one strategic merge patch changes again because it repeats their keys; more are a 400.
pub const STRATEGIC_REPEATED_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Bytes of the paths that the refusal of an apply lists for one manager; further conflicts are only counted.
pub const CONFLICT_PATHS_BYTES_MAX: usize = 64 * 1024;
/// Nesting of a request body, and of an object that is stored: a client can send back what it has read. serde_json reads
/// 127 levels, which leaves room for the lists, tables and reviews around an object.
pub const BODY_DEPTH_MAX: usize = 120;
/// Bytes of a request body.
pub const BODY_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Values in a request body. A small map takes far more memory than it has bytes, and no object that fits into the
/// store has as many.
pub const BODY_VALUES_MAX: usize = 300_000;
/// Values (keys count as well) that any YAML body may write out with its aliases; a larger body may write as many as
/// it has bytes.
pub const YAML_VALUES_FREE: usize = 10_000;
/// How much of a YAML body is read ahead.
pub const YAML_BUFFER_BYTES: usize = 16 * 1024;
/// Bytes of the errors that one refusal lists; further ones are left out. Each may repeat a large value or a long path.
pub const CAUSES_BYTES_MAX: usize = 1024 * 1024;
/// Unknown and duplicate fields named in one strict decoding error or warning.
pub const STRICT_ERRORS_MAX: usize = 100;
/// Entries of managedFields by Update managers; older ones are merged beyond it.
pub const UPDATE_MANAGERS_MAX: usize = 10;
/// Characters of a parsed quantity.
pub const QUANTITY_BYTES_MAX: usize = 256;

/// The sysctls that touch nothing but the pod, by the version of the Pod Security Standards that allowed them first.
/// The kubelet allows them all.
pub const SAFE_SYSCTLS: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.ping_group_range",
    "net.ipv4.ip_unprivileged_port_start",
    // since v1.27
    "net.ipv4.ip_local_reserved_ports",
    // since v1.29
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    // since v1.32
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_wmem",
    // since v1.37
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_notsent_lowat",
];

/// The groups and resources of the reviews. No webhook or policy sees them: if they were refused, nobody could fix that.
pub const REVIEWS: [(&str, &str); 6] = [
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];
