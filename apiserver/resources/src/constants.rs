//! Bounds on what objects may hold. Each is tested at its limit.

/// All values of a ConfigMap or Secret together.
pub const DATA_BYTES_MAX: usize = 1024 * 1024;
/// All keys and values of the annotations of a template.
pub const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;
/// Zones, and nodes, that one endpoint of an EndpointSlice is hinted for.
pub const ENDPOINT_HINTS_MAX: usize = 8;
/// Endpoints that the API accepts in one EndpointSlice. The controller's own slices are smaller.
pub const SLICE_ENDPOINTS_MAX: usize = 1000;
/// Ports of one EndpointSlice.
pub const SLICE_PORTS_MAX: usize = 20_000;
/// Addresses of one endpoint of an EndpointSlice.
pub const ENDPOINT_ADDRESSES_MAX: usize = 100;
/// Time an idle client may stay with one endpoint under session affinity.
pub const SESSION_AFFINITY_S_MAX: i64 = 86_400;
/// The greatest value of a PriorityClass that users may create.
pub const USER_PRIORITY_MAX: i64 = 1_000_000_000;
/// Evicted pods that a disruption budget waits for.
pub const DISRUPTED_PODS_MAX: usize = 2_000;
/// The length of an event's note or message.
pub const EVENT_MESSAGE_BYTES_MAX: usize = 1024;
/// The length of an event's reason, action and reporting instance.
pub const EVENT_LABEL_BYTES_MAX: usize = 128;
/// The length of a kernel parameter's name.
pub const SYSCTL_NAME_BYTES_MAX: usize = 253;
/// The seconds that a webhook has to answer: if it does not say, and at most.
pub const WEBHOOK_TIMEOUT_S_DEFAULT: i64 = 10;
pub const WEBHOOK_TIMEOUT_S_MAX: i64 = 30;
/// The port of a webhook's Service if it names none.
pub const WEBHOOK_PORT_DEFAULT: i64 = 443;
/// The match conditions of one webhook or policy.
pub const MATCH_CONDITIONS_MAX: usize = 64;
/// Audit annotations of one policy.
pub const AUDIT_ANNOTATIONS_MAX: usize = 20;
/// The expression that makes the value of an audit annotation.
pub const AUDIT_EXPRESSION_BYTES_MAX: usize = 5 * 1024;
/// The greatest priorities of an APIService: of its group among groups, and of its version within the group.
pub const GROUP_PRIORITY_MAX: i64 = 20_000;
pub const VERSION_PRIORITY_MAX: i64 = 1_000;

#[deprecated(since = "0.2.0", note = "use `EVENT_LABEL_BYTES_MAX`")]
pub const EVENT_REASON_BYTES_MAX: usize = EVENT_LABEL_BYTES_MAX;
