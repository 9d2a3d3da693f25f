//! What version 1 stored stays readable.

use super::*;

#[test]
fn a_message_that_another_library_sealed_opens() {
    let hex = "4b535345414c000188a7bc5fec904aba000102030405060708090a0b0c0d0e0f101112\
               131415161718191a1b1c1d1e1f5ca4a87de93114d9698a43c86e56ed3531c5c8cf0c79";
    let sealed: Vec<u8> =
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    assert_eq!(Key::parse(KEY).unwrap().open("label", &sealed).unwrap(), b"secret");
}

#[tokio::test]
async fn a_manifest_is_read_in_version_1_and_under_any_prefix() {
    const COPY: &str = "0000000000000007/m1-0000000000000001";
    let text = r#"{"version":1,"cluster_id":7,"created_unix_ms":1,"files":{
        "full-0000000000000002-0000000000000003":{"upload":10,"ends":[5],"content":{"full":{"revision":2,"unix_ms":3}}},
        "key-record":{"upload":11,"ends":[],"content":{"key":{"name":"record","sha256":HASH}}},
        "log-0000000000000003":{"upload":12,"ends":[50,70],"content":{"log":{"first_revision":3,"begun_unix_ms":4,
            "last_frame":[50,1],"through":9,"unix_ms":6,"sealed":false}}}}}"#;
    let (site, text) = (Site::new(), text.replace("HASH", &format!("{:?}", [0; 32])));
    let seal = |text: &str| Key::parse(KEY).unwrap().seal(&site.env, &format!("{COPY}/manifest"), text.as_bytes());
    site.bucket.put(&format!("p/{COPY}/manifest"), seal(&text).into()).await.unwrap();
    let backup = site.remote.furthest(Some(7)).await.unwrap();
    assert_eq!(backup.latest(), (9, 6));
    let pieces = Vec::from_iter(backup.manifest.files.values().flat_map(|file| file.pieces()).map(|(name, _)| name));
    assert_eq!(pieces, ["full-000000000000000a-0-5", "log-000000000000000c-0-50", "log-000000000000000c-50-70"]);

    let newer = seal(&text.replace(r#""version":1"#, r#""version":2"#));
    site.bucket.put(&format!("p/{COPY}/manifest"), newer.into()).await.unwrap();
    assert!(site.download(Target::Latest).await.unwrap_err().contains("newer release"));
}
