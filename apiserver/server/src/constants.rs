//! The bounds of the API server.

use std::time::Duration;

/// How long discovery waits until this API server knows the newest definitions of custom resources.
pub const DEFINITIONS_WAIT: Duration = Duration::from_millis(500);
/// How long it does not wait again after that was in vain.
pub const DEFINITIONS_PAUSE: Duration = Duration::from_secs(10);
/// The resync interval of the names of CustomResourceDefinitions.
pub const DEFINITIONS_INTERVAL: Duration = Duration::from_secs(60);
/// The retry interval while a definition waits for its objects to go, or the store does not answer.
pub const DEFINITIONS_RETRY: Duration = Duration::from_secs(1);

/// The largest request body.
pub const REQUEST_BYTES_MAX: usize = 3 * 1024 * 1024;
/// A request that is neither a watch nor a followed log ends within this time.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// A request's body arrives within this time, which leaves the rest of [`REQUEST_TIMEOUT`] to the work on it.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest body: in each such period at least this number of bytes of it arrives, or its end. Slower bodies are a
/// 408.
pub const BODY_PACE: Duration = Duration::from_secs(10);
pub const BODY_PACE_BYTES_MIN: usize = 10 * 1024;
/// The bodies that one user's requests, and all requests of one priority level, have in memory; more are a 429.
pub const USER_BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
pub const LEVEL_BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Answers larger than this are passed on in pieces, and count until the last piece is taken: for their user, and for
/// the user's priority level. A user who has more than this to read gets a 429. An answer is read within
/// [`REQUEST_TIMEOUT`], or its connection ends.
pub const ANSWER_PIECE_BYTES: usize = 128 * 1024;
/// Larger responses are compressed for clients that accept gzip, as in kube-apiserver.
pub(crate) const GZIP_ABOVE_BYTES: usize = 128 * 1024;
/// Smaller pieces of a gzip stream are sent uncompressed. So a watch pays for its list and for a backlog, but not for
/// each single event.
pub(crate) const GZIP_PIECE_BYTES_MIN: usize = WATCH_JOINED_BYTES_MAX;
/// A larger piece is compressed only if the sample at its start shrinks to this share of its size.
pub(crate) const GZIP_SAMPLE_PERCENT_MAX: usize = 75;
pub(crate) const GZIP_SAMPLE_BYTES: usize = 8 * 1024;
pub const USER_ANSWER_BYTES_MAX: usize = 128 * 1024 * 1024;
pub const LEVEL_ANSWER_BYTES_MAX: usize = 512 * 1024 * 1024;
/// Requests in flight that only read, and that may write. Their sum is the number of seats that priority levels share.
pub const READS_IN_FLIGHT_MAX: usize = 400;
pub const WRITES_IN_FLIGHT_MAX: usize = 200;
/// How long changes of flow schemas and priority levels are gathered before they count, and how often the
/// default schemas and levels are reconciled.
pub const FLOW_CHANGES_PAUSE: Duration = Duration::from_millis(100);
pub const FLOW_UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The field manager of a FlowSchema's condition `Dangling`, as in Kubernetes.
pub const FLOW_STATUS_MANAGER: &str = "api-priority-and-fairness-config-consumer-v1";
/// How long a request waits for its seats; then it is a 429.
pub const QUEUE_WAIT_MAX: Duration = Duration::from_secs(REQUEST_TIMEOUT.as_secs() / 4);
/// The part of its level's own seats that one request may take.
pub const REQUEST_SEATS_PERCENT_MAX: usize = 15;
/// A list takes one seat for each such number of bytes of its answer, up to a bound.
pub const LIST_BYTES_PER_SEAT: usize = 100_000;
pub const LIST_SEATS_MAX: usize = 100;
/// A write takes one seat for each such number of watches that must be told, up to a bound, for this time after its
/// answer.
pub const WATCHES_PER_SEAT: usize = 10;
pub const WRITE_SEATS_MAX: usize = 10;
pub const EVENT_TIME: Duration = Duration::from_millis(5);
/// The time that a 429 answer tells clients to wait.
pub const RETRY_AFTER_S: u32 = 1;
/// Connections whose first request has not come; more wait to be accepted. They are closed after this time, and when there
/// are too many, after the shorter one.
pub const NEWCOMERS_MAX: usize = 1024;
pub const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
pub const NEWCOMER_TIME_MIN: Duration = Duration::from_secs(2);
/// Connections that are served at once, and those among them that are not of nodes, masters and the control plane. The
/// requests on more are a 429. When the other masters are away, one master has the connections of all nodes.
pub const CONNECTIONS_MAX: usize = 32_768;
pub const OTHERS_CONNECTIONS_MAX: usize = 3072;
/// Connections on which no request has been authenticated. Further ones are answered too, but stay newcomers.
pub const UNAUTHENTICATED_CONNECTIONS_MAX: usize = 1024;
/// Connections of one node, master or other part of the cluster; further ones count as connections of other clients.
pub const MEMBER_CONNECTIONS_MAX: usize = 256;
/// Connections of other clients that come from one address, which may be a balancer's.
pub const ADDRESS_CONNECTIONS_MAX: usize = 2048;
/// A client that has begun a request sends its head within this time.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// HTTP/2 connections are pinged when they rest this long, and closed when no answer comes.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// HTTP/2 requests that one connection has open.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 1000;
/// The Warning headers of one response, and the bytes of all of them.
pub const WARNINGS_MAX: usize = 64;
pub const WARNING_BYTES_MAX: usize = 4096;
/// The characters of a warning that are left when not all warnings fit.
pub const WARNING_CHARS_CUT: usize = 256;
/// The unreadable objects that the warnings of one answer name.
pub const UNREADABLE_NAMED_MAX: usize = 5;
/// How long a readiness check waits for the store.
pub const READY_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// A server that drains serves on until no connection has come for the first time, and for the second at most.
pub(crate) const DRAIN_QUIET_TIME: Duration = Duration::from_millis(100);
pub(crate) const DRAIN_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a server that has drained waits for the first request of a connection that it has accepted.
pub(crate) const LAST_NEWCOMER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a stopping server waits for requests that are under way.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the `kubernetes` Service's endpoints and this master's identity lease are reconciled.
pub const IDENTITY_INTERVAL: Duration = Duration::from_secs(2);
/// Ingress proxies of earlier releases keep their right until none was seen for so long: a reboot hides one too.
pub const OLD_PROXIES_WAIT: Duration = Duration::from_secs(600);
/// A master whose identity lease is older than this is taken out of the `kubernetes` Service.
pub const IDENTITY_TTL_S: i64 = 10;
/// The interval between renewals of a master's own lease.
pub(crate) const IDENTITY_RENEWAL_INTERVAL: Duration = Duration::from_secs(4);
/// The endpoints of the Service `kubernetes` are checked at this interval, and in every round for as long after a change.
pub(crate) const ENDPOINTS_INTERVAL: Duration = Duration::from_secs(10);
/// On slow hardware [`IDENTITY_TTL_S`] is at least this multiple of the store's slack: two rounds of a write and a read.
pub(crate) const IDENTITY_TTL_SLACKS: u32 = 5;
/// How often the repair loop checks what must exist (namespaces, roles, the allocation of addresses and ports).
pub const REPAIR_INTERVAL: Duration = Duration::from_secs(180);
/// Pauses between attempts at the first start, while the store has no quorum yet.
pub const BOOTSTRAP_RETRY: Duration = Duration::from_millis(500);
/// Of the first objects so many are written at a time.
pub const BOOTSTRAP_WRITES_MAX: usize = 32;
/// An address or port whose service is not seen this long after the allocation is given back.
pub const ALLOCATION_GRACE_S: i64 = 60;
/// Addresses or ports that are tried at random before all are gone through in order.
pub const ALLOCATION_TRIES_MAX: usize = 64;
/// A connection to a node's agent, or to what runs in the cluster, is made within this time.
pub const BACKEND_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After one side of a connection that is passed on has ended, the other has so much time to take what is on its way.
pub const LAST_WORDS_TIMEOUT: Duration = Duration::from_secs(10);
/// A message that a client may send on a WebSocket from which it only reads.
pub const SOCKET_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Pages that are passed on and whose links lead through this server; larger ones stay as they are.
pub const HTML_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A page whose links would make it larger than this stays as it is.
pub const HTML_REWRITTEN_BYTES_MAX: usize = 2 * HTML_BYTES_MAX;
/// The usage that an agent has reported for its node is good for this long; the agent measures every 10 seconds.
pub const USAGE_KEPT: Duration = Duration::from_secs(8);
/// Agents that are asked for their usage at one time for one request, and how long one may take.
pub const USAGE_ASKED_AT_ONCE_MAX: usize = 32;
pub const USAGE_TIMEOUT: Duration = Duration::from_secs(4);
/// The port of a node's agent when its status names none.
pub const NODE_PORT_DEFAULT: u16 = 10250;
/// The Kubernetes release whose API this is.
pub const VERSION_MAJOR: &str = "1";
pub const VERSION_MINOR: &str = "37";
/// Build metadata rather than a pre-release, so that `>= 1.37.0` holds for clients that compare versions.
pub const GIT_VERSION: &str = "v1.37.0+keelstone";
/// A watch that names no timeout ends after a random time between these.
pub const WATCH_TIMEOUT_MIN: Duration = Duration::from_secs(1800);
pub const WATCH_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// Events that wait for a watcher are sent together until they have so many bytes; the next ones wait in the cache. With a last
/// event of the usual size they fit one frame of HTTP/2 and one TLS record.
pub const WATCH_JOINED_BYTES_MAX: usize = 12 << 10;
/// The longest time of a rule that disturbs requests, in milliseconds.
pub const PERTURBATION_MS_MAX: u64 = 60_000;
/// Rules of a plan that disturbs requests.
pub const PERTURBATION_RULES_MAX: usize = 256;
/// Users whose requests are disturbed and observed; more are left alone.
pub const ACTORS_MAX: usize = 1024;
/// Views of one user that are kept; the oldest are forgotten.
pub const VIEWS_PER_ACTOR_MAX: usize = 64;
/// Objects of one user whose last sent state is kept; the oldest are forgotten.
pub const KNOWN_OBJECTS_MAX: usize = 1024;
/// Events of one watch that are held back at once; a watch that is further behind waits.
pub const HELD_EVENTS_MAX: usize = 1024;
/// Writes of observed users that are kept; the oldest are forgotten.
pub const WRITE_RECORDS_MAX: usize = 4096;
/// Changes that a record of a write on stale knowledge shows; all are counted.
pub const MISSED_SHOWN_MAX: usize = 16;
/// Old revisions that are remembered with their time, and how far they are apart.
pub const STALENESS_SAMPLES_MAX: usize = 1200;
pub const STALENESS_SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// How long the next change of a view is waited for that must be there already.
pub const JUDGE_WAIT: Duration = Duration::from_millis(50);
/// Calls of webhooks that are under way; more wait, within their own time.
pub const WEBHOOK_CALLS_MAX: usize = 1024;
/// The largest answer of a webhook. A patch is written in base64, and may replace all of an object.
pub const WEBHOOK_ANSWER_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;
/// Connections to webhooks that are kept for the next calls.
pub const WEBHOOK_IDLE_CONNECTIONS_MAX: usize = 256;
/// Sets of certificate authorities that are kept ready; beyond, all are made anew.
pub const WEBHOOK_TLS_CLIENTS_MAX: usize = 256;
/// Endpoints of a webhook's Service that one call tries to connect to.
pub const WEBHOOK_ENDPOINTS_TRIED_MAX: usize = 3;
/// How long a conversion webhook has for its answer.
pub const CONVERSION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a write waits at the start until webhooks and the other rules of admission are known, and how often it checks.
pub const WEBHOOKS_KNOWN_WAIT: Duration = Duration::from_secs(8);
pub const WEBHOOKS_KNOWN_POLL: Duration = Duration::from_millis(20);
/// How long the response to a write of such a rule waits for the server's own caches.
pub(crate) const OWN_WRITE_WAIT: Duration = Duration::from_secs(1);
/// How often other API servers are asked whether they are well, and how long each has for its answer.
pub const AVAILABILITY_INTERVAL: Duration = Duration::from_secs(5);
pub const AVAILABILITY_TIMEOUT: Duration = Duration::from_secs(5);
/// Endpoints of another API server that are asked at once. One that answers is enough.
pub const AVAILABILITY_ENDPOINTS_MAX: usize = 5;
/// A longer name of a client is cut in the audit log, as upstream does.
pub const AUDIT_USER_AGENT_BYTES_MAX: usize = 1024;
/// Lines of the audit log that are written at once.
pub const AUDIT_LINES_AT_ONCE_MAX: usize = 1000;
/// The longest answer that the audit log has as a whole; of a longer one it only has the status.
pub const AUDIT_ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Rows of webhooks that `/metrics` has.
pub const WEBHOOK_ROWS_MAX: usize = 1000;
/// The files of authentication and authorization are read again so often.
pub const CONFIGURATION_POLL_INTERVAL: Duration = Duration::from_secs(10);
#[deprecated(since = "0.2.0", note = "use `CONFIGURATION_POLL_INTERVAL`")]
pub const CONFIGURATION_LOOK: Duration = CONFIGURATION_POLL_INTERVAL;
/// An issuer that does not answer within this time publishes nothing.
pub const ISSUER_TIMEOUT: Duration = Duration::from_secs(10);
/// Redirects that are followed to one document of an issuer; after more, it publishes nothing.
pub const ISSUER_REDIRECTS_MAX: usize = 10;
/// How long a webhook has to say whose a token is.
pub const TOKEN_WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a webhook has to take audit events, and how often they are sent at most.
pub const AUDIT_WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);
pub const AUDIT_TRIES_MAX: u32 = 5;
/// How often other API servers are asked for their OpenAPI documents, and the largest document of theirs that is read.
pub const OTHERS_OPENAPI_INTERVAL: Duration = Duration::from_secs(60);
pub const OTHERS_DOCUMENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A Service that asks for no certain address gets one of the first 2 to the power of this number in a range.
pub const RANGE_CHOSEN_BITS_MAX: u8 = 24;
/// How often a starting master checks whether its API server knows the cluster's uid yet.
pub const CLUSTER_UID_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[deprecated(since = "0.2.0", note = "use `BACKEND_CONNECT_TIMEOUT`")]
pub const NODE_CONNECT_TIMEOUT: Duration = BACKEND_CONNECT_TIMEOUT;
#[deprecated(since = "0.2.0", note = "the API server no longer reads this")]
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A request that takes this long is logged with the times of its phases.
pub const SLOW_REQUEST_TIME: Duration = Duration::from_millis(500);
/// More slow requests in one second are only counted, in the next line.
pub const SLOW_LINES_PER_S_MAX: u32 = 10;
/// Log lines have so much of a client's own audit id, and of a path.
pub const LOGGED_AUDIT_ID_BYTES_MAX: usize = 64;
pub const LOGGED_PATH_CHARS_MAX: usize = 512;

/// How often a server that accepts connections only when it is ready checks for that.
pub const READY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The objects that the last check of a storage migration reads at once; it reads more in further pages.
pub(crate) const MIGRATION_CHECK_OBJECTS_MAX: usize = 500;
/// The place of cluster DNS among the usable addresses of the Services' range, from 0: the tenth, as everywhere.
pub const DNS_ADDRESS_INDEX: u32 = 9;

/// Reads of the past that run at once. More wait for so long, and then get 429.
pub(crate) const HISTORY_REQUESTS_MAX: usize = 4;
pub(crate) const HISTORY_WAIT_MAX: Duration = Duration::from_secs(20);
/// The changes that one page of the history examines; the next page has the older ones.
pub(crate) const HISTORY_PAGE_CHANGES_MAX: usize = 500;
/// Past revisions whose kinds are kept ready; at the limit the least recently used one is dropped.
pub(crate) const HISTORY_VIEWS_MAX: usize = 4;
/// Those views are dropped when nobody has read the history for so long.
pub(crate) const HISTORY_IDLE_TIME: Duration = Duration::from_secs(15 * 60);
