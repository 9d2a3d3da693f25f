//! Every row of the contract, with a raw client, on one member and on three.

mod auth;
mod client;
mod cluster;
mod errors;
mod http;
mod kv;
mod lease;
mod maintenance;
mod provoked;
mod watch;

use futures::future::BoxFuture;

use self::client::Client;
use crate::common::Cluster;

/// The result of a row: nothing if it holds, else a description of the finding.
type Checked = Result<(), String>;

/// One row: what must hold, and how that is seen.
pub struct Row {
    name: &'static str,
    check: fn(Client) -> BoxFuture<'static, Checked>,
}

/// Declares rows: `rows! { "what holds" => |client| { body that ends in a Checked } ... }`.
macro_rules! rows {
    ($($name:literal => |$client:ident| $body:block)*) => {
        pub fn rows() -> Vec<$crate::contract::Row> {
            vec![$($crate::contract::Row {
                name: $name,
                check: |$client: $crate::contract::client::Client| Box::pin(async move { $body }),
            }),*]
        }
    };
}
pub(crate) use rows;

/// Fails a row unless two values are equal.
macro_rules! same {
    ($left:expr, $right:expr) => {
        match (&$left, &$right) {
            (left, right) if left == right => {}
            (left, right) => return Err(format!("{}: {left:?}, not {right:?}", stringify!($left))),
        }
    };
}
pub(crate) use same;

/// Fails a row unless a condition holds.
macro_rules! holds {
    ($condition:expr, $($shown:expr),*) => {
        if !$condition {
            return Err(format!("{} does not hold: {:?}", stringify!($condition), ($(&$shown),*)));
        }
    };
}
pub(crate) use holds;

fn all() -> Vec<(&'static str, Vec<Row>)> {
    vec![
        ("KV", kv::rows()),
        ("Watch", watch::rows()),
        ("Lease", lease::rows()),
        ("Cluster", cluster::rows()),
        ("Maintenance", maintenance::rows()),
        ("Auth, lock, election", auth::rows()),
        ("Errors", errors::rows()),
        ("HTTP, health, reflection", http::rows()),
    ]
}

async fn walk(members: usize) {
    let cluster = Cluster::start(members).await;
    let mut broken = Vec::new();
    let mut errors = Vec::new();
    for (service, rows) in all() {
        for row in rows {
            let client = Client::new(&cluster).await;
            let time = std::time::Duration::from_secs(30);
            let checked = provoked::gather(&mut errors, tokio::time::timeout(time, (row.check)(client))).await;
            if let Err(said) = checked.unwrap_or_else(|_| Err("no answer in time".into())) {
                broken.push(format!("{service}: {}: {said}", row.name));
            }
        }
    }
    cluster.stop_all().await;
    assert!(broken.is_empty(), "{} rows are broken on {members} member(s):\n{}", broken.len(), broken.join("\n"));
    // A single member has no follower that could refuse what is the leader's.
    if members > 1 {
        let unaccounted = provoked::unaccounted(&errors);
        assert!(unaccounted.is_empty(), "{}", unaccounted.join("\n"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member() {
    walk(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members() {
    walk(3).await;
}
