use super::*;
use crate::constants::{AUDIT_INTERVAL, DEPARTED_KEPT_MIN, EXPIRY_INTERVAL, TRIAL_INTERVAL};

#[tokio::test(start_paused = true)]
async fn a_moment_is_restored_from_the_files_that_hold_it() {
    let site = Site::new();
    let mut options = site.options("m1");
    (options.backup.full_interval, options.backup.segment_bytes) = (20 * SECOND, 150);
    let (before, master, mut moments) = (site.remote.env.unix_time_ms() - 1, site.start(options), Vec::new());
    for _ in 0..6 {
        let revision = site.put("key", "value");
        sleep(SETTLE).await;
        moments.push((revision, site.remote.env.unix_time_ms() - 1_000));
    }
    master.stop().await;
    for (revision, unix_ms) in moments {
        assert_eq!(site.download(Target::Revision(revision)).await, Ok(revision));
        assert_eq!(site.download(Target::Time(unix_ms)).await, Ok(revision));
        assert_eq!(Folder::new(&site.env, site.path("down")).fulls().unwrap().len(), 1);
    }
    for target in [Target::Revision(8), Target::Time(before)] {
        let said = site.download(target).await.unwrap_err();
        assert!(said.starts_with("no backup holds that moment") && said.contains("revisions 2 to 7"), "{said}");
    }
}

#[tokio::test(start_paused = true)]
async fn damage_is_gone_around_unless_that_loses_much() {
    let site = Site::new();
    site.back_up(site.options("departed")).await;
    sleep(600 * SECOND).await;
    let revision = site.put("key", "value");
    let old = site.bucket.keys("/full-");
    for folder in ["first", "second"] {
        site.back_up(site.options(folder)).await;
    }
    let fulls = Vec::from_iter(site.bucket.keys("/full-").into_iter().filter(|key| !old.contains(key)));
    // Of two equal copies the last is chosen.
    site.bucket.damage(&fulls[1]);
    assert_eq!(site.download(Target::Latest).await, Ok(revision));
    site.bucket.with(|stored| stored.objects.remove(&fulls[0]));
    let said = site.download(Target::Latest).await.unwrap_err();
    assert!(said.contains(&format!("{} is missing; name another", fulls[0])), "{said}");
    assert!(!site.env.disk().exists(&site.path("down")));
}

#[tokio::test(start_paused = true)]
async fn a_download_follows_a_master_that_replaces_pieces() {
    let site = Site::new();
    let master = site.start(site.options("m1"));
    sleep(SETTLE).await;
    site.put("key", "value");
    sleep(SETTLE).await;
    let (backup, piece) = (site.remote.furthest(None).await.unwrap(), site.bucket.keys("/log-").remove(0));
    site.put("key", &"a long value ".repeat(100));
    sleep(2 * AUDIT_INTERVAL + SETTLE).await;
    assert_eq!(site.bucket.keys(&piece), [""; 0]);
    let expected = async { Digest::of_state(&site.mvcc, 2).map(Some) };
    assert_eq!(site.remote.try_restore(&backup, &site.scratch("trial"), expected).await.unwrap(), 1);
    master.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_trial_finds_damage_and_has_it_mended() {
    let site = Site::new();
    site.put("key", "value");
    let options = || OffsiteOptions { trial_interval: 40 * SECOND, ..site.options("m1") };
    let master = site.start(options());
    sleep(2 * SETTLE).await;
    let first = master.offsite.status().trial_unix_ms;
    assert!(first > 0 && !site.env.disk().exists(&site.path("m1/trial")));
    master.stop().await;

    site.bucket.damage(&site.bucket.keys("/full-")[0]);
    let master = site.start(options());
    sleep(2 * SETTLE).await;
    assert_eq!(master.offsite.status().trial_error, None, "a restart is no reason for a trial");
    sleep(3 * SETTLE).await;
    let status = master.offsite.status();
    assert_eq!(status.trial_unix_ms, first);
    assert!(status.trial_error.unwrap().contains("changed, truncated or renamed"));
    sleep(6 * SETTLE).await;
    let status = master.offsite.status();
    assert!(status.trial_unix_ms > first && status.trial_error.is_none(), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_trial_fails_on_another_value_and_on_a_full_disk() {
    let (site, other) = (Site::new(), Site::new());
    site.put("key", "value");
    other.put("key", "other");
    site.back_up(site.options("m1")).await;
    let (backup, mut scratch) = (site.remote.furthest(Some(1)).await.unwrap(), site.scratch("trial"));
    let tried = site.remote.try_restore(&backup, &scratch, async { Digest::of_state(&other.mvcc, 2).map(Some) }).await;
    assert!(tried.unwrap_err().to_string().contains("1 keys at revision 2 that differ from the store's"));
    scratch.free_bytes = |_| Some(1_000);
    let tried = site.remote.try_restore(&backup, &scratch, async { Ok(None) }).await;
    assert!(tried.unwrap_err().to_string().starts_with("a trial restore needs 1 MiB"));
    assert!(site.remote.furthest(Some(2)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn only_replaced_copies_of_this_key_and_prefix_expire() {
    let mut site = Site::new();
    let own = site.remote.clone();
    site.back_up(site.options("departed")).await;
    let departed = site.bucket.keys("");
    site.remote = Remote::new(&site.env, site.bucket.clone(), "p/", Key::parse(&KEY.to_uppercase()).unwrap());
    assert!(site.download(Target::Latest).await.unwrap_err().contains("wrong key"));
    site.back_up(site.options("departed")).await;
    site.remote = Remote::new(&site.env, site.bucket.clone(), "p/deeper/", Key::parse(KEY).unwrap());
    site.back_up(site.options("departed")).await;
    site.remote = own;
    let unfinished = "p/0000000000000001/m2-0000000000000002/full-0000000000000003-0-1";
    for key in [unfinished, "p/notes.txt", "p/0000000000000001/m2-0000000000000002/notes.txt"] {
        site.bucket.put(key, Bytes::new()).await.unwrap();
    }
    sleep(SETTLE).await;
    let before_successor = site.remote.env.unix_time_ms();
    site.put("key", "value");
    site.back_up(site.options("successor")).await;

    let mut all = site.bucket.keys("");
    site.remote.expire("", &[], before_successor).await.unwrap();
    assert_eq!(site.bucket.keys(""), all);
    site.remote.expire("", &[], u64::MAX).await.unwrap();
    all.retain(|key| !departed.contains(key) && key != unfinished);
    assert_eq!(site.bucket.keys(""), all);
}

#[tokio::test(start_paused = true)]
async fn a_master_deletes_a_departed_copy_after_a_week_and_a_good_trial() {
    let site = Site::new();
    for folder in ["departed", "m1"] {
        site.put("key", "value");
        site.back_up(site.options(folder)).await;
    }
    let upload_interval = 600 * SECOND;
    let (week, full_disk): (_, fn(&std::path::Path) -> _) = (DEPARTED_KEPT_MIN.as_secs(), |_| Some(0));
    for (later_s, free_bytes, copies) in [(week / 2, None, 2), (week, Some(full_disk), 2), (week, None, 1)] {
        let later_s = site.env.unix_time_s().cast_unsigned() + later_s;
        let env = site.env.with_wall(Arc::new(PausedWall(site.env.now(), later_s)));
        let mut options = site.options("m1");
        (options.backup.keep, options.upload_interval, options.trial_interval) = (1, upload_interval, TRIAL_INTERVAL);
        options.scratch.free_bytes = free_bytes.unwrap_or(options.scratch.free_bytes);
        let remote = Remote::new(&env, site.bucket.clone(), "p/", Key::parse(KEY).unwrap());
        Offsite::new(remote, site.mvcc.clone(), options).run(sleep(EXPIRY_INTERVAL + 4 * upload_interval)).await;
        assert_eq!(site.bucket.keys("manifest").len(), copies);
    }
    assert_eq!(site.download(Target::Latest).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_master_that_has_uploaded_nothing_for_weeks_keeps_its_newest_copy() {
    let site = Site::new();
    let options = |name: &str, folder| OffsiteOptions { name: name.into(), ..site.options(folder) };
    for (name, folder) in [("m2", "lost"), ("m2-b", "departed")] {
        site.back_up(options(name, folder)).await;
    }
    let expired = site.bucket.keys("manifest");
    for name in ["m2", "m1"] {
        site.back_up(options(name, name)).await;
    }
    let mut kept = site.bucket.keys("manifest");
    kept.retain(|key| !expired.contains(key));
    assert_eq!(kept.len(), 2);

    // All were switched off, and m1 is the first to upload again.
    let later_s = site.env.unix_time_s().cast_unsigned() + 2 * DEPARTED_KEPT_MIN.as_secs();
    let env = site.env.with_wall(Arc::new(PausedWall(site.env.now(), later_s)));
    let upload_interval = 600 * SECOND;
    let remote = Remote::new(&env, site.bucket.clone(), "p/", Key::parse(KEY).unwrap());
    let offsite = Offsite::new(remote, site.mvcc.clone(), OffsiteOptions { upload_interval, ..options("m1", "m1") });
    offsite.with_masters(|| vec!["m1".into(), "m2".into()]).run(sleep(EXPIRY_INTERVAL + 4 * upload_interval)).await;
    assert_eq!(site.bucket.keys("manifest"), kept);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_urls_that_restore_one_cluster_or_one_copy() {
    let mut site = Site::new();
    site.put("key", "value");
    site.back_up(site.options("real")).await;
    site.back_up(OffsiteOptions { cluster_id: 2, ..site.options("other") }).await;
    let said = site.download(Target::Latest).await.unwrap_err();
    let copy = said.lines().nth(1).and_then(|line| line.trim().split(": ").next()).unwrap();
    assert!(copy.starts_with("s3://b/p/0000000000000001/m1-"), "{said}");
    for url in [copy, "s3://b/p/0000000000000001"] {
        let prefix = url.parse::<crate::S3Url>().unwrap().prefix;
        site.remote = Remote::new(&site.env, site.bucket.clone(), &prefix, Key::parse(KEY).unwrap());
        assert_eq!(site.download(Target::Latest).await, Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_moment_comes_with_the_newest_keys() {
    let site = Site::new();
    let mut key_objects = Vec::new();
    for (folder, cluster_id) in [("departed", 1), ("successor", 1), ("restored", 2)] {
        site.put("key", "value");
        site.write_key_file(folder, folder);
        site.back_up(OffsiteOptions { cluster_id, ..site.options(folder) }).await;
        key_objects.extend(site.bucket.keys("/key-").into_iter().find(|key| !key_objects.contains(key)));
    }
    let record = async || {
        assert_eq!(site.download(Target::Revision(2)).await?, 2);
        assert!(!site.env.disk().exists(&site.path("down/incoming")));
        Ok::<_, String>(String::from_utf8(site.env.disk().read(&site.path("down/keys/record")).unwrap()).unwrap())
    };
    let all = ["restored", "successor", "departed"];
    for (at, expected) in all.into_iter().enumerate() {
        assert_eq!(record().await.unwrap(), expected);
        let others = site.env.disk().list(&site.path("down/other-keys")).unwrap_or_default();
        let mut others =
            Vec::from_iter(others.iter().map(|dir| (dir, site.env.disk().read(&dir.join("record")).unwrap())));
        others.sort();
        assert!(others.iter().map(|(_, text)| &text[..]).eq(all[at + 1..].iter().map(|name| name.as_bytes())));
        site.bucket.damage(&key_objects.pop().unwrap());
    }
    assert!(record().await.unwrap_err().contains("changed, truncated or renamed"));
    assert!(!site.env.disk().exists(&site.path("down")));
}

/// Passes if the file `record` among the keys names the value of every key with the prefix `secret/`.
struct Opens;

#[async_trait]
impl crate::TrialCheck for Opens {
    async fn check(&self, contents: &keelstone_backup::Contents, keys_dir: &std::path::Path) -> Result<(), String> {
        let record = Env::os().disk().read(&keys_dir.join("record")).map_err(|error| error.to_string())?;
        let mut after = None;
        loop {
            let page = contents.page(b"secret/", after.as_deref()).await.unwrap();
            if let Some(closed) = page.iter().find(|kv| kv.value != record) {
                assert_eq!(contents.get(&closed.key).await.unwrap().as_ref(), Some(closed));
                return Err(format!("no key opens {}", String::from_utf8_lossy(&closed.key)));
            }
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.key.clone());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_trial_shows_its_check_every_key_and_the_files_of_keys() {
    let mut site = Site::new();
    site.remote = site.remote.with_trial_check(Arc::new(Opens));
    site.write_key_file("m1", "key1");
    for key in ["secret", "secret0"] {
        site.put(key, "other");
    }
    for number in 0..keelstone_backup::constants::PAGE_KEYS_MAX {
        site.put(&format!("secret/{number}"), "key1");
    }
    site.back_up(site.options("m1")).await;
    site.trial().await.unwrap();
    site.put("secret/last", "key2");
    site.back_up(site.options("m1")).await;
    let said = site.trial().await.unwrap_err().to_string();
    assert!(said.ends_with("would be unusable: no key opens secret/last"), "{said}");
    assert!(!site.env.disk().exists(&site.path("trial")));
}
