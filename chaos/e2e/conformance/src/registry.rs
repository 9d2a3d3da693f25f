//! A registry of the run's own: some tests pull images that the nodes have. containerd asks it in the place of
//! registry.k8s.io, and it answers from the archive that the images were imported from.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    io,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request, Response, StatusCode, body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use keelstone_chaos_bed::{Outcome, shell};
use serde::Deserialize;
use tokio::{net::TcpListener, process::Command};

/// The registry that the tests' images name.
const HOST: &str = "registry.k8s.io";
/// Where containerd looks up which server to ask for a registry.
const SERVERS: &str = "/etc/containerd/certs.d";
const NAME: &str = "io.containerd.image.name";

/// An unpacked OCI archive.
pub struct Registry {
    folder: PathBuf,
    /// The digests of manifests by `name:tag`, without the registry.
    tags: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    #[serde(default)]
    media_type: String,
    #[serde(default)]
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    /// Of an index.
    #[serde(default)]
    manifests: Vec<Manifest>,
}

impl Registry {
    /// Unpacks the archive into a folder.
    pub async fn open(archive: &Path, folder: PathBuf) -> Outcome<Self> {
        std::fs::create_dir_all(&folder)?;
        let unpacked = Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(&folder).stdin(Stdio::null()).status();
        if !unpacked.await?.success() {
            return Err(io::Error::other(format!("tar cannot unpack {}", archive.display())).into());
        }
        let index = std::fs::read(folder.join("index.json"))?;
        Ok(Self { tags: tags(&index).map_err(io::Error::from)?, folder })
    }

    /// Serves the images at an address of this machine, and has containerds that are started from now on ask there.
    pub async fn serve(self, address: &str) -> Outcome<()> {
        let listener = TcpListener::bind((address, 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        std::fs::create_dir_all(SERVERS)?;
        // Seen by this run alone.
        shell(&["mount", "-t", "tmpfs", "registries", SERVERS])?;
        let folder = Path::new(SERVERS).join(HOST);
        std::fs::create_dir(&folder)?;
        let hosts = format!("server = \"{url}\"\n[host.\"{url}\"]\n  capabilities = [\"pull\", \"resolve\"]\n");
        std::fs::write(folder.join("hosts.toml"), hosts)?;
        tokio::spawn(self.answer(listener));
        Ok(())
    }

    /// Serves the images to containerds that know where to ask.
    pub async fn answer(self, listener: TcpListener) {
        let registry = Arc::new(self);
        while let Ok((stream, _)) = listener.accept().await {
            let registry = registry.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let response = registry.response(request.method(), request.uri().path());
                async move { Ok::<_, Infallible>(response) }
            });
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    fn response(&self, method: &Method, path: &str) -> Response<Full<Bytes>> {
        let answer = Response::builder();
        if path == "/v2/" {
            return answer.body(Full::default()).expect("a plain response");
        }
        let found = digest(&self.tags, path).and_then(|digest| {
            let blob = std::fs::read(self.folder.join("blobs").join(digest.replace(':', "/"))).ok()?;
            Some((digest, blob))
        });
        let Some((digest, blob)) = found else {
            return answer.status(StatusCode::NOT_FOUND).body(Full::default()).expect("a plain response");
        };
        let media_type = match path.contains("/manifests/") {
            true => serde_json::from_slice(&blob).map(|manifest: Manifest| manifest.media_type).unwrap_or_default(),
            false => "application/octet-stream".to_owned(),
        };
        let answer = answer.header("Docker-Content-Digest", digest).header("Content-Type", media_type);
        let answer = answer.header("Content-Length", blob.len());
        let body = if *method == Method::HEAD { Bytes::new() } else { blob.into() };
        answer.body(Full::new(body)).expect("a plain response")
    }
}

fn tags(index: &[u8]) -> serde_json::Result<BTreeMap<String, String>> {
    let index: Manifest = serde_json::from_slice(index)?;
    let tag = |manifest: Manifest| {
        let name = manifest.annotations.get(NAME)?.strip_prefix(HOST)?.strip_prefix('/')?.to_owned();
        Some((name, manifest.digest))
    };
    Ok(index.manifests.into_iter().filter_map(tag).collect())
}

/// The digest that `/v2/NAME/manifests/TAG`, `/v2/NAME/manifests/DIGEST` or `/v2/NAME/blobs/DIGEST` asks for.
fn digest(tags: &BTreeMap<String, String>, path: &str) -> Option<String> {
    let (rest, reference) = path.strip_prefix("/v2/")?.rsplit_once('/')?;
    let (name, _) = rest.rsplit_once('/')?;
    let is_digest =
        |text: &str| text.strip_prefix("sha256:").is_some_and(|hex| hex.bytes().all(|b| b.is_ascii_hexdigit()));
    if is_digest(reference) {
        return Some(reference.to_owned());
    }
    tags.get(&format!("{name}:{reference}")).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_found_by_tag_and_by_digest() {
        let index = r#"{"manifests": [
            {"digest": "sha256:ab", "annotations": {"io.containerd.image.name": "registry.k8s.io/e2e/agnhost:2"}},
            {"digest": "sha256:cd", "annotations": {"io.containerd.image.name": "docker.io/library/other:1"}}
        ]}"#;
        let tags = tags(index.as_bytes()).unwrap();
        let found = |path: &str| digest(&tags, path);
        assert_eq!(found("/v2/e2e/agnhost/manifests/2").as_deref(), Some("sha256:ab"));
        assert_eq!(found("/v2/e2e/agnhost/blobs/sha256:12ef").as_deref(), Some("sha256:12ef"));
        for absent in
            ["/v2/e2e/agnhost/manifests/3", "/v2/library/other/manifests/1", "/v2/a/blobs/sha256:..", "/v2", "/"]
        {
            assert_eq!(found(absent), None, "{absent}");
        }
    }
}
