use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use keelstone_machinery::openapi::{self, Described, V2Part};
use sha2::{Digest, Sha512};

use crate::{body::Body, discovery::Other, documents::Shown, negotiate, query::Query, respond, usage};

/// The media types that clients ask for. The older name holds an `@`, which content types must not, so the answer to
/// both bears the newer name.
const V2_PROTOBUF_OLD: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A document as it is sent.
struct Document {
    bytes: Bytes,
    etag: String,
}

impl From<Bytes> for Document {
    fn from(bytes: Bytes) -> Self {
        let hash: String = Sha512::digest(&bytes).iter().map(|b| format!("{b:02X}")).collect();
        Self { bytes, etag: format!("\"{hash}\"") }
    }
}

/// The OpenAPI documents, each made when it is first asked for.
pub struct OpenApi {
    /// By path below `/openapi/v3/`.
    versions: BTreeMap<String, Arc<GroupVersion>>,
    v2_json: OnceLock<Document>,
    v2_protobuf: OnceLock<Document>,
    v3_index: OnceLock<Document>,
    /// Paths and hashes of the documents that other API servers have.
    others: Vec<(String, String)>,
    /// Of the second version they are a part of this one's.
    others_v2: Vec<Arc<V2Part>>,
}

/// The document of a group version.
struct GroupVersion {
    resources: Vec<Shown>,
    v2: OnceLock<V2Part>,
    /// With the hash that the index names.
    document: OnceLock<(Document, String)>,
}

fn described(resources: &[Shown], is_v2: bool) -> Vec<Described<'static>> {
    let schema = |shown: &Shown| match &shown.resource {
        Some(resource) => resource.openapi(is_v2),
        None => usage::definition(shown.info, is_v2),
    };
    resources.iter().map(|shown| Described { info: shown.info, schema: schema(shown) }).collect()
}

impl GroupVersion {
    fn v2(&self) -> &V2Part {
        self.v2.get_or_init(|| V2Part::new(&described(&self.resources, true)))
    }

    fn document(&self) -> &(Document, String) {
        self.document.get_or_init(|| {
            let document = openapi::v3_document(&described(&self.resources, false));
            (respond::to_json(&document, false).into(), openapi::v3_hash(&document))
        })
    }
}

impl OpenApi {
    /// `before`: the documents that there were until now.
    pub fn new(resources: Vec<Shown>, others: &[Other], before: Option<&OpenApi>) -> Self {
        let mut by_path: BTreeMap<String, Vec<Shown>> = BTreeMap::new();
        for shown in resources {
            by_path.entry(openapi::v3_path(shown.info.group, shown.info.version)).or_default().push(shown);
        }
        let same = |one: &[Shown], other: &[Shown]| {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.is(other))
        };
        let versions = by_path.into_iter().map(|(path, resources)| {
            let known = before.and_then(|before| before.versions.get(&path));
            let version = match known.filter(|known| same(&known.resources, &resources)) {
                Some(known) => known.clone(),
                None => Arc::new(GroupVersion { resources, v2: OnceLock::new(), document: OnceLock::new() }),
            };
            (path, version)
        });
        Self {
            versions: versions.collect(),
            v2_json: OnceLock::new(),
            v2_protobuf: OnceLock::new(),
            v3_index: OnceLock::new(),
            others: others.iter().map(|other| (openapi::v3_path(&other.group, &other.version), other.hash())).collect(),
            others_v2: others.iter().filter_map(|other| other.openapi.clone()).collect(),
        }
    }

    /// The answer to a GET below `/openapi`; `None` if there is no such document. Making one takes long, so this is no work for
    /// the threads that answer requests.
    pub fn answer(&self, path: &str, accept: &str, query: &Query, if_none_match: &str) -> Option<Response<Body>> {
        let path = path.strip_suffix('/').unwrap_or(path);
        match path {
            "/openapi/v2" => Some(self.answer_v2(accept, if_none_match)),
            "/openapi/v3" => {
                let own = || self.versions.iter().map(|(path, version)| (path.as_str(), version.document().1.as_str()));
                let others = || self.others.iter().map(|(path, hash)| (path.as_str(), hash.as_str()));
                let make = || respond::to_json(&openapi::v3_index(own().chain(others())), false).into();
                Some(cacheable(self.v3_index.get_or_init(make), JSON, if_none_match))
            }
            _ => {
                let (document, _) = self.versions.get(path.strip_prefix("/openapi/v3/")?)?.document();
                let mut response = cacheable(document, JSON, if_none_match);
                if query.find("hash").is_some() {
                    let forever = HeaderValue::from_static("public, immutable");
                    response.headers_mut().insert(header::CACHE_CONTROL, forever);
                }
                Some(response)
            }
        }
    }

    fn answer_v2(&self, accept: &str, if_none_match: &str) -> Response<Body> {
        let protobuf =
            negotiate::clauses(accept).iter().any(|c| [V2_PROTOBUF, V2_PROTOBUF_OLD].contains(&c.media_type));
        // Of what several define, this server's own definition counts.
        let others = self.others_v2.iter().map(|part| &**part);
        let parts = || others.chain(self.versions.values().map(|version| version.v2())).collect::<Vec<_>>();
        if protobuf {
            let make = || Bytes::from(openapi::v2_joined_protobuf(&parts())).into();
            let content_type = HeaderValue::from_static(V2_PROTOBUF);
            return cacheable(self.v2_protobuf.get_or_init(make), content_type, if_none_match);
        }
        let make = || Bytes::from(openapi::v2_joined(&parts())).into();
        cacheable(self.v2_json.get_or_init(make), JSON, if_none_match)
    }
}

fn cacheable(document: &Document, content_type: HeaderValue, if_none_match: &str) -> Response<Body> {
    let mut response = if if_none_match == document.etag {
        let mut unchanged = Response::new(crate::body::empty());
        *unchanged.status_mut() = StatusCode::NOT_MODIFIED;
        unchanged
    } else {
        respond::bytes(StatusCode::OK, content_type, document.bytes.clone())
    };
    let headers = response.headers_mut();
    if let Ok(etag) = HeaderValue::from_str(&document.etag) {
        headers.insert(header::ETAG, etag);
    }
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    response
}
