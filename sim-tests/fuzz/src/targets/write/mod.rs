//! Bodies and patches on their whole way: through an API server into the store, and back.
//!
//! An input names a resource and goes on with requests, such as `configmaps;;merge {"data":{}}`. [`VERBS`] has their
//! first words, which may end in a subresource: `merge/status`.

mod server;

use std::cell::RefCell;

use keelstone_machinery::{codec, meta, patch, testing::Choices};
use rand::{
    SeedableRng,
    distr::{Alphanumeric, SampleString},
    rngs::SmallRng,
};
use serde_json::Value;

use self::server::{Kind, Server, TABLE};
use crate::{Target, input, json};

pub const TARGET: Target = Target {
    name: "write",
    parsers: &[("write", write)],
    bytes_max: 16 << 10,
    seed_file: include_str!("../../../seeds/write.txt"),
    computed_seeds,
};

/// The store in memory keeps its whole history, so a server is replaced after this many inputs.
const INPUTS_PER_SERVER: usize = 2_000;
const REQUESTS_MAX: usize = 4;

/// In place of a content type: the body's bytes choose changes to a valid object that fit the kind's schema. They
/// reach fields that changes of the text would take too long to spell.
const MUTATED: &str = "mutated";
const CHOICES_PER_CHANGE: usize = 12;
const CHANGES_MAX: usize = 8;

/// The word, the method and the content type.
const VERBS: [(&str, &str, &str); 12] = [
    ("post", "POST", codec::JSON),
    ("post-yaml", "POST", codec::YAML),
    ("post-protobuf", "POST", codec::PROTOBUF),
    ("post-mutated", "POST", MUTATED),
    ("put", "PUT", codec::JSON),
    ("put-yaml", "PUT", codec::YAML),
    ("put-protobuf", "PUT", codec::PROTOBUF),
    ("put-mutated", "PUT", MUTATED),
    ("json-patch", "PATCH", patch::JSON_PATCH),
    ("merge", "PATCH", patch::MERGE_PATCH),
    ("strategic", "PATCH", patch::STRATEGIC_MERGE_PATCH),
    ("apply", "PATCH", patch::APPLY_PATCH),
];

struct Request<'a> {
    method: &'static str,
    content_type: &'static str,
    /// Empty, or with its slash.
    subresource: &'static str,
    body: &'a [u8],
}

impl<'a> Request<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let (word, body) = input::first_word(bytes);
        let word = input::text(word)?;
        let (verb, subresource) = word.split_at(word.find('/').unwrap_or(word.len()));
        let subresource = ["", "/status", "/scale"].into_iter().find(|known| *known == subresource)?;
        let (_, method, content_type) = VERBS.into_iter().find(|(known, ..)| *known == verb)?;
        Some(Self { method, content_type, subresource, body })
    }
}

thread_local! {
    /// A server takes far longer to start than an input to run. Each input removes its objects.
    static SERVER: RefCell<Option<(Server, usize)>> = const { RefCell::new(None) };
}

/// Sends the requests. Unless the first is a POST, a valid object is created before them. The input counts as accepted
/// if all its own bodies are.
fn write(bytes: &[u8]) -> Option<()> {
    let mut parts = input::parts(bytes);
    let kind = Kind::named(input::text(parts.next()?)?)?;
    let requests: Vec<Request<'_>> = parts.take(REQUESTS_MAX).map(Request::read).collect::<Option<_>>()?;
    let creates = requests.first()?.method == "POST";
    let reused = SERVER.take().filter(|(_, inputs)| *inputs < INPUTS_PER_SERVER);
    let (server, inputs) = reused.unwrap_or_else(|| (Server::start(), 0));

    let mut session = Session { server: &server, kind, object: kind.valid_object(), created: Vec::new() };
    if !creates {
        let name = meta::name(&server.create(kind, &session.object)).to_owned();
        session.object = server.read_json(&kind.path(&name), codec::JSON);
        session.created.push(name);
    }
    let refused =
        requests.iter().filter(|request| session.send(request).is_none() && request.content_type != MUTATED).count();
    session.created.iter().for_each(|name| server.remove(kind, name));
    SERVER.set(Some((server, inputs + 1)));
    (refused == 0).then_some(())
}

/// The requests of one input.
struct Session<'a> {
    server: &'a Server,
    kind: &'static Kind,
    /// The object that the next request changes.
    object: Value,
    created: Vec<String>,
}

impl Session<'_> {
    /// A refusal is a Status that blames the client, and leaves the stored object as it was.
    fn send(&mut self, request: &Request<'_>) -> Option<()> {
        let Self { server, kind, .. } = *self;
        let mut name = meta::name(&self.object).to_owned();
        let path = match request.method {
            "POST" => kind.collection(),
            _ => kind.path(&name) + request.subresource,
        };
        let (content_type, body) = match request.content_type {
            MUTATED => (codec::JSON, self.mutated(request)),
            content_type => (content_type, request.body.to_vec()),
        };
        let (code, answer) = server.write(request.method, &path, content_type, body);
        assert!(code < 500, "the server failed: {answer}");
        if code >= 400 {
            assert_eq!((meta::kind(&answer), &answer["code"]), ("Status", &code.into()), "a refusal is a Status");
            if let Some(stored) = server.stored(kind, &name).filter(|_| self.created.contains(&name)) {
                let version = meta::resource_version(&self.object);
                assert_eq!(meta::resource_version(&stored), version, "a refused request changed the object");
            }
            return None;
        }
        if request.method == "POST" {
            name = meta::name(&answer).to_owned();
        }
        if !self.created.contains(&name) {
            self.created.push(name.clone());
        }
        self.object = self.read_back(&name);
        // The server's own controllers go on with some kinds, and a Scale is not the object.
        let is_same_version = meta::resource_version(&answer) == meta::resource_version(&self.object);
        if is_same_version && meta::kind(&answer) == kind.gvk.kind {
            json::assert_same(&answer, &self.object, "a write answers with another object than a read");
        }
        Some(())
    }

    fn mutated(&self, request: &Request<'_>) -> Vec<u8> {
        let numbers: Vec<u16> =
            request.body.as_chunks::<2>().0.iter().map(|two| u16::from_le_bytes([two[0], two[1]])).collect();
        let mut object = if request.method == "POST" { self.kind.valid_object() } else { self.object.clone() };
        if self.kind.is_built_in() {
            for numbers in numbers.chunks(CHOICES_PER_CHANGE).take(CHANGES_MAX) {
                Choices::new(numbers).bend(&self.kind.gvk, &mut object);
            }
        }
        object.to_string().into()
    }

    /// The store has the object that the server shows, it can be sent in every form, and a client can write it back.
    fn read_back(&self, name: &str) -> Value {
        let Self { server, kind, .. } = *self;
        let stored = server.stored(kind, name).expect("an accepted object is in the store");
        let object =
            server.read_json(&format!("{}?includeObject=Object", kind.path(name)), TABLE)["rows"][0]["object"].take();
        if kind.is_stored_as_served() {
            json::assert_same(&stored, &object, "the store has another object than the server shows");
        }
        if kind.is_built_in() {
            let encoded = server.read(&kind.path(name), codec::PROTOBUF);
            codec::decode(codec::PROTOBUF, &encoded, Some(&kind.gvk)).expect("an object's protobuf can be read");
        }
        let path = format!("{}?dryRun=All", kind.path(name));
        let (code, answer) = server.write("PUT", &path, codec::JSON, object.to_string().into());
        // One of the server's own controllers may have written a status since the read.
        let is_newer = |stored: Value| meta::resource_version(&stored) != meta::resource_version(&object);
        let is_outdated = code == 409 && server.stored(kind, name).is_some_and(is_newer);
        assert!(code == 200 || is_outdated, "an unchanged object is refused: {answer}\n{object}");
        object
    }
}

/// For each kind its valid object with a patch, and mutated objects; a pod also in protobuf.
fn computed_seeds() -> Vec<Vec<u8>> {
    let mut random = SmallRng::seed_from_u64(1);
    let mut mutated =
        |verb: &str| format!("{verb} {}", Alphanumeric.sample_string(&mut random, 2 * CHOICES_PER_CHANGE));
    let of_kind = |kind: &Kind| {
        let (post, label) = (format!("post {}", kind.valid_object()), r#"merge {"metadata":{"labels":{"x":"y"}}}"#);
        [
            input::seed("write", &[&kind.name, &post, label]),
            input::seed("write", &[&kind.name, &mutated("post-mutated")]),
            input::seed("write", &[&kind.name, &mutated("put-mutated"), &mutated("put-mutated/status")]),
        ]
    };
    let pod = codec::encode_protobuf(&Kind::named("pods").expect("pods are served").valid_object()).unwrap();
    let protobuf = input::seed("write", &[b"pods".to_vec(), [b"post-protobuf ".to_vec(), pod].concat()]);
    Kind::all().iter().flat_map(of_kind).chain([protobuf]).collect()
}
