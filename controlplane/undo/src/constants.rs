use std::time::Duration;

/// The field manager of an undo's writes. An object has it only until the undo is complete.
pub const MANAGER: &str = "keelstone-undo";
/// Objects in a page of a list.
pub const PAGE_OBJECTS_MAX: u32 = 500;
/// Lists that run at once; an API server serves no more reads of the past at once.
pub const LISTS_MAX: usize = 4;
/// Writes that run at once. More would delay the writes of other clients on a small master.
pub const REQUESTS_MAX: usize = 2;
/// How long the writes of one stage are retried, for example during a failover or until a webhook is back.
pub const RETRY_TIME_MAX: Duration = Duration::from_secs(30);
pub const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a restored LoadBalancer Service asks for its old address. Then it takes any.
pub const ADDRESS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Connections to the proxy of a view; more wait. A client needs one for each watch.
pub const PROXY_CONNECTIONS_MAX: usize = 256;
/// A connection that sends no request for so long is closed.
pub const PROXY_IDLE_TIME_MAX: Duration = Duration::from_secs(120);
/// The body of a request to that proxy; a larger one gets 413. Only access reviews have one.
pub const PROXY_BODY_BYTES_MAX: usize = 64 << 10;
