use keelstone_backup::archive::{Frame, SegmentReader, SegmentWriter};
use keelstone_env::OpenMode;

use super::*;
use crate::{
    constants::{AUDIT_INTERVAL, PIECE_BYTES_MAX},
    manifest::cut,
};

#[tokio::test(start_paused = true)]
async fn the_bucket_can_be_restored_after_every_request() {
    let site = Site::new();
    site.bucket.with(|stored| stored.unanswered_every = Some(7));
    let options = || {
        let mut options = site.options("m1");
        (options.backup.keep, options.backup.full_interval, options.backup.segment_bytes) = (1, 25 * SECOND, 600);
        options
    };
    for _ in 0..2 {
        let master = site.start(options());
        for second in 0..35 {
            site.put(&format!("key{}", second % 7), &format!("plain {second}"));
            sleep(2 * SECOND).await;
        }
        sleep(AUDIT_INTERVAL).await;
        master.stop().await;
    }
    let history = site.bucket.with(|stored| std::mem::take(&mut stored.history));
    assert!(history.windows(2).any(|pair| pair[1].len() < pair[0].len()), "nothing was deleted");
    let mut reached = 0;
    for objects in history.into_iter().skip_while(|objects| !objects.keys().any(|key| key.ends_with("manifest"))) {
        assert!(!objects.values().any(|(content, _)| content.windows(5).any(|bytes| bytes == b"plain")));
        site.bucket.with(|stored| stored.objects = objects);
        let revision = site.trial().await.unwrap();
        assert!(revision >= reached, "{revision} after {reached}");
        reached = revision;
    }
    assert_eq!(reached, site.mvcc.revision());
    assert_eq!(site.remote.furthest(None).await.unwrap().manifest.fulls().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_uploaded_at_rest_and_only_what_is_needed_stays() {
    let site = Site::new();
    site.write_key_file("m1", "first");
    let master = site.start(site.options("m1"));
    for _ in 0..4 {
        sleep(SETTLE).await;
        site.put("key", "value");
    }
    site.write_key_file("m1", "second");
    sleep(2 * AUDIT_INTERVAL + SETTLE).await;
    let manifest = site.remote.furthest(None).await.unwrap().manifest;
    assert_eq!(site.bucket.keys("").len(), 1 + manifest.files.values().map(|file| file.ends.len()).sum::<usize>());

    let changes = site.bucket.with(|stored| stored.history.len());
    master.stop().await;
    site.back_up(site.options("m1")).await;
    site.back_up(site.options("m1")).await;
    assert_eq!(site.bucket.with(|stored| stored.history.len()), changes);
    assert_eq!(site.download(Target::Latest).await, Ok(5));
    assert_eq!(site.env.disk().read(&site.path("down/keys/record")).unwrap(), b"second");
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_was_down_or_emptied_is_filled_again() {
    let site = Site::new();
    site.bucket.with(|stored| stored.is_down = true);
    let master = site.start(site.options("m1"));
    sleep(SETTLE).await;
    assert!(master.offsite.metrics().contains("keelstone_backup_s3_failing 1"));
    let revision = site.put("key", "value");
    site.bucket.with(|stored| stored.is_down = false);
    sleep(SETTLE).await;
    let status = master.offsite.status();
    assert_eq!((status.revision, status.error), (revision, None));

    site.bucket.with(|stored| stored.objects.clear());
    sleep(AUDIT_INTERVAL + SETTLE).await;
    assert_eq!(site.trial().await.unwrap(), revision);
}

#[tokio::test(start_paused = true)]
async fn frames_that_a_power_cut_took_are_replaced() {
    let site = Site::new();
    let master = site.start(site.options("m1"));
    for value in ["short".into(), "a long value ".repeat(100)] {
        sleep(SETTLE).await;
        site.put("key", &value);
    }
    sleep(SETTLE).await;
    master.stop().await;

    // The last change is lost, and written again later, behind another frame and in front of a torn one.
    let (disk, path) = (site.env.disk(), Folder::new(&site.env, site.path("m1")).segments().unwrap().remove(0).path);
    let mut reader = SegmentReader::open(&**disk, &path, true).unwrap();
    let mut offset = reader.position().0;
    while reader.next().unwrap().unwrap().through < 3 {
        offset = reader.position().0;
    }
    disk.open(&path, OpenMode::Write).unwrap().set_len(offset).unwrap();
    let mut writer = SegmentWriter::resume(&**disk, &path, drop).unwrap();
    writer.append(&Frame { through: 2, unix_ms: 1, ..Frame::default() }).unwrap();
    disk.open(&path, OpenMode::Write).unwrap().write_all_at(b"KSBF torn", writer.length()).unwrap();

    let revision = site.put("key", "later");
    site.back_up(site.options("m1")).await;
    assert_eq!(site.trial().await.unwrap(), revision);
}

#[tokio::test(start_paused = true)]
async fn an_empty_folder_takes_no_history_with_it() {
    let site = Site::new();
    site.write_key_file("m1", "record");
    site.back_up(site.options("m1")).await;

    // The same master, whose backup was removed.
    let folder = Folder::new(&site.env, site.path("m1"));
    folder.fulls().unwrap().iter().for_each(|full| folder.remove(&full.path).unwrap());
    folder.segments().unwrap().iter().for_each(|segment| folder.remove(&segment.path).unwrap());
    folder.remove(&site.path("m1/keys/record")).unwrap();
    site.put("key", "value");
    site.back_up(site.options("m1")).await;
    assert_eq!(site.bucket.keys("manifest").len(), 1);

    // A new master of that name, which has no keys yet.
    let revision = site.put("key", "value");
    site.back_up(site.options("new")).await;
    assert_eq!(site.bucket.keys("manifest").len(), 2);
    assert_eq!(site.download(Target::Revision(1)).await, Ok(1));
    assert_eq!(site.download(Target::Latest).await, Ok(revision));
    assert_eq!(site.env.disk().read(&site.path("down/keys/record")).unwrap(), b"record");
}

#[tokio::test(start_paused = true)]
async fn a_key_file_that_is_too_large_keeps_nothing_else_back() {
    let site = Site::new();
    site.write_key_file("m1", "");
    site.env
        .disk()
        .open(&site.path("m1/keys/large"), OpenMode::CreateNew)
        .unwrap()
        .set_len(PIECE_BYTES_MAX + 1)
        .unwrap();
    let master = site.start(site.options("m1"));
    sleep(SETTLE).await;
    assert!(master.offsite.status().error.unwrap().starts_with("key-large is not uploaded"));
    assert_eq!(site.download(Target::Latest).await, Ok(1));
    assert_eq!(site.env.disk().list(&site.path("down/keys")).unwrap(), [site.path("down/keys/record")]);
}

#[test]
fn a_growing_file_has_few_pieces_and_none_too_large() {
    assert_eq!(cut(&[], PIECE_BYTES_MAX), (vec![PIECE_BYTES_MAX], 0));
    assert_eq!(cut(&[], PIECE_BYTES_MAX + 1), (vec![PIECE_BYTES_MAX, PIECE_BYTES_MAX + 1], 0));
    let (mut ends, mut bytes, mut uploaded) = (Vec::new(), 0, 0);
    while bytes < 64 << 20 {
        bytes += 1_000 + bytes % 3_001;
        let (new, kept) = cut(&ends, bytes);
        assert_eq!((&new[..kept], new.last()), (&ends[..kept], Some(&bytes)));
        let sent = bytes - kept.checked_sub(1).map_or(0, |last| new[last]);
        assert!(sent <= PIECE_BYTES_MAX && new.len() <= 32, "{new:?}");
        (ends, uploaded) = (new, uploaded + sent);
    }
    assert!(uploaded < 16 * bytes, "{uploaded}");
}
