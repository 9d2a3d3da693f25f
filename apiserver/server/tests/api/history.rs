//! The limits on reads of the past. The tests of `controlplane/undo` check what they return, on a real backup.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use keelstone_apiserver::{Archive, KeyFilter, PastState, StoredChanges};
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_history::Moment;
use keelstone_machinery::status::ApiResult;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::support::{TestServer, admin, user};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SLOW_REVISION: i64 = 99;
const SLOW: Duration = Duration::from_secs(30);

/// An empty past, which counts the views that were made of it.
#[derive(Default)]
struct Counting {
    views: AtomicUsize,
}

struct Empty(i64);

#[async_trait]
impl PastState for Empty {
    fn revision(&self) -> i64 {
        self.0
    }

    async fn range(&self, _: Bytes, _: Bytes, _: usize) -> ApiResult<(Vec<KeyValue>, Option<Bytes>)> {
        sleep(if self.0 == SLOW_REVISION { SLOW } else { Duration::ZERO }).await;
        Ok((Vec::new(), None))
    }
}

#[async_trait]
impl Archive for Counting {
    async fn reach(&self, _: i64) -> ApiResult<(Moment, i64)> {
        Ok((Moment::new(1, 0), SLOW_REVISION))
    }

    async fn revision_at(&self, _: u64) -> ApiResult<i64> {
        Ok(1)
    }

    async fn moment(&self, revision: i64) -> ApiResult<Moment> {
        Ok(Moment::new(revision, 0))
    }

    fn state_at(&self, revision: i64) -> Arc<dyn PastState> {
        self.views.fetch_add(1, Relaxed);
        Arc::new(Empty(revision))
    }

    async fn changes(&self, _: i64, _: String, _: KeyFilter, _: usize) -> ApiResult<StoredChanges> {
        Ok(StoredChanges::default())
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reads_of_the_past_wait_for_each_other_and_no_write_waits_for_them() {
    let (server, archive) = (TestServer::start().await, Arc::new(Counting::default()));
    server.allow_dev(&["*"]).await;
    let read = async |revision: i64| {
        server.json(user("ann", "dev"), "GET", &format!("/history/{revision}{MAPS}"), &Value::Null).await.0
    };
    assert_eq!(read(1).await, 501);
    server.running.show_history(archive.clone());
    assert_eq!(read(SLOW_REVISION + 1).await, 410);

    let write = async {
        sleep(Duration::from_secs(1)).await;
        let map = json!({"metadata": {"name": "a"}});
        timeout(Duration::from_secs(1), server.json(user("ann", "dev"), "POST", MAPS, &map)).await.unwrap().0
    };
    // More than the seats of their priority level.
    let (codes, written) = tokio::join!(join_all((0..200).map(|_| read(SLOW_REVISION))), write);
    assert_eq!([200, 429].map(|wanted| codes.iter().filter(|code| **code == wanted).count()), [4, 196]);
    assert_eq!(written, 201);
    assert_eq!(server.json(admin(), "GET", "/history?at=soon", &Value::Null).await.0, 400);

    for (revision, views) in [(1, 2), (2, 3), (3, 4), (SLOW_REVISION, 4), (4, 5), (2, 5), (1, 6)] {
        assert_eq!((read(revision).await, archive.views.load(Relaxed)), (200, views), "{revision}");
    }
    for (minutes, views) in [(14, 6), (14, 6), (16, 7)] {
        sleep(Duration::from_secs(minutes * 60)).await;
        assert_eq!((read(1).await, archive.views.load(Relaxed)), (200, views));
    }
    server.stop().await;
}
