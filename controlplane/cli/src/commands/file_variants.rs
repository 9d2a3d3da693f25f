//! Each file that people edit, saved in many ways, gives the clean file's result or a message that names the cause.

use std::{
    fs::{self, File},
    path::Path,
};

use keelstone_access::authn::StaticTokens;
use keelstone_apiserver::{Encryption, audit::Policy};
use keelstone_machinery::kubeconfig::Config;
use keelstone_offsite::Key;
use keelstone_operator_test::Spec;

use super::read_text;
use crate::config::Flags;

type Reader = fn(&Path) -> Result<String, String>;

fn text(path: &Path) -> Result<String, String> {
    read_text(path).map_err(|error| error.to_string())
}

fn shown(value: impl std::fmt::Debug) -> String {
    format!("{value:?}")
}

fn config(path: &Path) -> Result<String, String> {
    let flags = Flags::expand("agent", &[format!("--config={}", path.display())]);
    flags.mistakes.first().cloned().map_or(Ok(flags.words.join(" ")), Err)
}

const FILES: [(&str, Reader); 7] = [
    ("agent:\n  root-dir: \"/r\"\n  port: 1\n", config),
    ("abc,ann,1,\"dev,ops\"\ndef,bob,2\n", |path| StaticTokens::parse(&text(path)?).map(shown)),
    (
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- level: Metadata\n  resources:\n  - resources: [\"secrets\"]\n",
        |path| Policy::parse(&text(path)?).map(shown),
    ),
    (
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [\"secrets\"]\n  \
         providers:\n  - aesgcm:\n      keys:\n      - name: \"one\"\n        secret: MDEyMzQ1Njc4OWFiY2RlZg==\n",
        |path| Encryption::parse(&text(path)?).map(shown),
    ),
    ("current-context: \"c\"\nusers:\n- name: u\n  user:\n    token: \"t\"\n", |path| {
        Config::parse(&text(path)?, Path::new("/")).map(shown)
    }),
    ("0123456789abcdef0123456789abcdef\n", |path| Key::parse(&text(path)?).map(|key| shown(key.id())).map_err(shown)),
    (
        "operator:\n  command: [\"sleep\", \"9\"]\nsteps:\n- apply: {apiVersion: v1, kind: Secret, metadata: {name: a}}\n",
        |path| Spec::read(path).map(shown),
    ),
];

/// Each with the words that must be in a message if its result differs; none if it may not differ.
fn variants(clean: &str) -> Vec<(Vec<u8>, Option<&'static str>)> {
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(unit));
    let (windows, marked) = (clean.replace('\n', "\r\n"), format!("\u{feff}{clean}"));
    let curly = |open: &str, close: &str| {
        let parts = clean.split('"').zip([open, close].into_iter().cycle()).flat_map(|(part, quote)| [part, quote]);
        String::from_iter(parts).trim_end_matches(open).into()
    };
    let mut all = Vec::from(
        [&marked, &windows, clean.trim_end(), &format!("\n\n{clean}\n\n"), &clean.replace('\n', " \n")]
            .map(|text| (text.into(), None)),
    );
    all.extend([
        (utf16(&marked, u16::to_be_bytes), None),
        (utf16(&format!("\u{feff}{windows}"), u16::to_le_bytes), None),
        (utf16(clean, u16::to_le_bytes), Some("as UTF-8")),
        ([b"# \xe9t\xe9\n", clean.as_bytes()].concat(), Some("as UTF-8")),
        (curly("“", "”"), Some("curly quote")),
        (curly("‘", "’"), Some("curly quote")),
        (curly("„", "“"), Some("curly quote")),
        (clean.replace(": ", ":\u{a0}").into(), Some("no-break space")),
        (clean.replace("\n  ", "\n\u{a0}\u{a0}").into(), Some("no-break space")),
        (clean.replace("\n  ", "\n\t").into(), Some("indent with spaces")),
    ]);
    all
}

#[test]
fn a_file_means_what_it_looks_like_or_a_message_says_why_not() {
    let dir = tempfile::tempdir().unwrap();
    let (path, log) = (dir.path().join("file"), dir.path().join("log"));
    for (clean, reader) in FILES {
        let read = |content: &[u8]| {
            fs::write(&path, content).unwrap();
            let logger = tracing_subscriber::fmt().with_writer(File::create(&log).unwrap()).finish();
            (tracing::subscriber::with_default(logger, || reader(&path)), fs::read_to_string(&log).unwrap())
        };
        let (expected, warnings) = read(clean.as_bytes());
        assert!(expected.is_ok() && warnings.is_empty(), "{clean}: {expected:?} {warnings}");
        for (variant, cause) in variants(clean) {
            let (result, warnings) = read(&variant);
            let messages = warnings + result.as_ref().err().map_or("", String::as_str);
            let is_explained = cause.is_some_and(|cause| messages.contains(cause));
            assert!(result == expected || is_explained, "{}: {result:?} {messages}", variant.escape_ascii());
        }
    }
}
