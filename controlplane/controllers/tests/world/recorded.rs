//! Replays the programs in `tests/recorded`, which end with the state that Kubernetes reached (docs/contributing/parity.md).

use std::{fs, sync::Arc, time::Duration};

use futures::future::join_all;
use keelstone_controllers::ControllersConfig;
use keelstone_env::{Env, WallClock};
use keelstone_parity::controllers::{Cluster, INTENDED, Recorded};
use tokio::time::Instant;

use crate::support::World;

/// A wall clock that follows the virtual one, so that the objects of a later step are younger.
struct Virtual(Instant);

impl WallClock for Virtual {
    fn since_unix_epoch(&self) -> Duration {
        Duration::from_secs(1_800_000_000) + self.0.elapsed()
    }
}

/// `RECORDED=text` selects the files with that text in their names.
#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "reads the test's own files")]
async fn programs_end_as_in_kubernetes() {
    let world = World::start_in(Env::os().with_wall(Arc::new(Virtual(Instant::now())))).await;
    world.controllers_with(ControllersConfig::default(), world.client.env(), Clone::clone);
    let cluster = &Cluster::watch(world.client.clone()).await;
    let wanted = std::env::var("RECORDED").unwrap_or_default();
    let paths =
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recorded")).unwrap().map(|file| file.unwrap().path());
    let paths = paths.filter(|path| path.file_name().unwrap().to_string_lossy().contains(&wanted));
    let replays = paths.enumerate().map(|(index, path)| async move {
        let recorded = Recorded::parse(&fs::read_to_string(&path).unwrap()).unwrap();
        let differences = recorded.replay(cluster, &format!("recorded-{index}-0")).await.unwrap();
        differences.iter().map(|difference| format!("{}: {difference}\n", path.display())).collect::<String>()
    });
    let reports = join_all(replays).await;
    assert!(!reports.is_empty(), "no file has the text of RECORDED in its name");
    assert!(reports.concat().is_empty(), "{}", reports.concat());
}

#[test]
fn the_docs_list_the_intended_differences() {
    let docs = include_str!("../../../../docs/concepts/controllers.md").replace("\n  ", " ");
    INTENDED.iter().for_each(|sentence| assert!(docs.contains(sentence), "{sentence}"));
}
