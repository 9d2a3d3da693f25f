//! What the history shows.

use std::time::Duration;

use futures::StreamExt;
use keelstone_apiserver::{
    Encryption,
    audit::{AuditConfig, Files, Format, Mode, Policy},
};
use keelstone_client::{Client, ListOptions, Object, WatchEvent, WatchOptions};
use keelstone_env::Env;
use keelstone_etcd_api::pb::CompactionRequest;
use keelstone_history::Action;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_undo::show;
use serde_json::json;

use crate::world::{ADMIN, World, path, query, workload};

const ENCRYPTION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: a, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]
";
const AUDIT: &str =
    "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, resources: [{resources: [secrets]}]}]}";

#[tokio::test]
async fn a_view_has_the_objects_and_kinds_of_its_revision_after_a_compaction() {
    let world = World::start().await;
    world.define_widgets().await;
    for number in 0..5 {
        world
            .apply(
                &format!("default/Widget/w{number}"),
                json!({"metadata": {"labels": {"odd": (number % 2).to_string()}}}),
            )
            .await;
    }
    let widgets = GroupVersionResource::new("example.com", "v1", "widgets");
    let then = world.client(ADMIN).dynamic(&widgets).list(&ListOptions::default()).await.unwrap().items;
    let revision = world.revision();
    world.delete("CustomResourceDefinition/widgets.example.com").await;
    world.store.kv().compact(CompactionRequest { revision: world.revision(), physical: true }).await.unwrap();

    let past = Client::new(Env::os(), world.cluster(ADMIN).view(revision, "")).dynamic(&widgets);
    let paged = ListOptions { limit: Some(2), ..ListOptions::default() };
    assert_eq!(past.list(&paged).await.unwrap().items.len(), 2);
    assert_eq!(past.list_all(&paged).await.unwrap().items, then);
    assert_eq!(past.within("default").list_all(&paged.labels("odd=0")).await.unwrap().items.len(), 3);
    assert_eq!(past.within("default").get("w3").await.unwrap(), then[3]);
    assert!(past.within("default").get("w5").await.unwrap_err().is_not_found());
    let mut watch = past.watch(&WatchOptions::default()).await.unwrap();
    for widget in &then {
        assert!(matches!(watch.next().await, Some(Ok(WatchEvent::Added(added))) if added.name() == widget.name()));
    }
    assert!(tokio::time::timeout(Duration::from_millis(50), watch.next()).await.is_err());

    let early = world.cluster(ADMIN).reach("", Some("2000-01-01T00:00:00Z")).await.unwrap_err().to_string();
    assert!(early.contains("the backup starts at 20"), "{early}");
    let now = world.cluster(ADMIN).reach("", Some("0ms")).await.unwrap();
    assert!(now.at.unwrap().revision > revision);
}

#[tokio::test]
async fn changes_hide_statuses_and_the_values_of_secrets() {
    let world = World::start_with(|config, dir| {
        config.encryption = Encryption::parse(ENCRYPTION).unwrap();
        let files = Files { path: dir.path().join("audit"), bytes_max: 0, kept_max: 0, days_max: 0, compress: false };
        let (policy, format, mode) = (Policy::parse(AUDIT).unwrap(), Format::Json, Mode::Blocking);
        config.audit = Some(AuditConfig { policy, files, format, mode, waiting_max: 10, line_bytes_max: None });
    })
    .await;
    let start = world.revision();
    world.apply("default/Deployment/web", workload(1)).await;
    world.until("the pod", async || world.get("default/Deployment/web").await["status"]["replicas"] == 1).await;
    for password in ["b2xkLXdvcmQ=", "bmV3LXdvcmQ="] {
        world.apply("default/Secret/key", json!({"data": {"password": password}})).await;
    }
    world.delete("default/Secret/key").await;

    let mut changes = world.changes(ADMIN, &query("default", "secrets", "key")).await.unwrap();
    let seen = Vec::from_iter(changes.iter().map(|change| (change.action, change.authors.join(","))));
    assert_eq!(
        seen,
        [(Action::Deleted, "".into()), (Action::Changed, "helm".into()), (Action::Created, "helm".into())]
    );
    let text = |change: &_| show::version(change, false, &jiff::tz::TimeZone::UTC);
    assert!(
        text(&changes[1]).contains("-  password: '*** (before)'\n+  password: '*** (after)'\n"),
        "{}",
        text(&changes[1])
    );
    assert!(!json!(changes).to_string().contains("LXdvcmQ"));
    world.cluster(ADMIN).unmask(&mut changes[1]).await.unwrap();
    assert!(text(&changes[1]).contains("-  password: b2xkLXdvcmQ=\n+  password: bmV3LXdvcmQ=\n"));

    let read = |path: &std::path::Path| String::from_utf8_lossy(&Env::os().disk().read(path).unwrap()).into_owned();
    let uri = format!("\"requestURI\":\"/history/{}{}\"", changes[1].at.revision, path("default/Secret/key"));
    assert!(read(&world.dir.path().join("audit")).contains(&uri));
    let backup = Env::os().disk().list(&world.dir.path().join("backup")).unwrap();
    let segments = backup.iter().filter(|file| file.extension().is_some_and(|kind| kind == "seg" || kind == "part"));
    let stored: String = segments.map(|file| read(file)).collect();
    assert!(stored.contains("secrets/default/key") && !stored.contains("LXdvcmQ"));

    let mut all = query("default", "", "");
    all.since = start.to_string();
    for has_status in [false, true] {
        all.has_status = has_status;
        let changes = world.changes(ADMIN, &all).await.unwrap();
        assert_eq!(changes.iter().any(|change| change.action == Action::Status), has_status);
        assert!(changes.iter().all(|change| change.at.revision > start && (has_status || change.resource != "events")));
        let of_web = changes.iter().filter(|change| show::name(change) == "deployment.apps/web");
        assert_eq!(of_web.filter(|change| change.action != Action::Status).count(), 1, "the controller's annotation");
    }
}
