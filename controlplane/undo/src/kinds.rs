//! The kinds that an API serves.

use http::{HeaderValue, Method, header};
use keelstone_client::{Client, ClientError, ClientResult};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::Value;

use crate::inventory::items;

const AGGREGATED: HeaderValue =
    HeaderValue::from_static("application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList");

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kind {
    pub group: String,
    pub kind: String,
    pub plural: String,
    pub is_namespaced: bool,
    /// The preferred one first.
    pub versions: Vec<String>,
    /// The singular and the short names.
    aliases: Vec<String>,
}

impl Kind {
    pub fn in_version(&self, version: &str) -> GroupVersionResource {
        GroupVersionResource::new(&self.group, version, &self.plural)
    }
}

/// Those whose objects can be listed and created, in the order in which kubectl resolves a name.
#[derive(Clone, Debug, Default)]
pub struct Kinds(pub Vec<Kind>);

impl Kinds {
    pub async fn read(client: &Client) -> ClientResult<Self> {
        let mut kinds = Self::default();
        for root in ["/api", "/apis"] {
            let mut request = client.request(Method::GET, root, None)?;
            request.headers_mut().insert(header::ACCEPT, AGGREGATED);
            let document = serde_json::from_slice(&client.bytes(request).await?);
            kinds.add(&document.map_err(|error| ClientError::Decode(error.to_string()))?);
        }
        Ok(kinds)
    }

    fn add(&mut self, document: &Value) {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let is_stored =
            |entry: &&Value| ["list", "create"].iter().all(|verb| items(&entry["verbs"]).contains(&(*verb).into()));
        for group in items(&document["items"]) {
            for version in items(&group["versions"]) {
                for entry in items(&version["resources"]).iter().filter(is_stored) {
                    let (group, plural) = (text(&group["metadata"]["name"]), text(&entry["resource"]));
                    let versions = vec![text(&version["version"])];
                    if let Some(known) = self.0.iter_mut().find(|known| known.group == group && known.plural == plural)
                    {
                        known.versions.extend(versions);
                        continue;
                    }
                    let aliases =
                        items(&entry["shortNames"]).iter().chain([&entry["singularResource"]]).map(text).collect();
                    let (kind, is_namespaced) = (text(&entry["responseKind"]["kind"]), entry["scope"] == "Namespaced");
                    self.0.push(Kind { group, kind, plural, is_namespaced, versions, aliases });
                }
            }
        }
    }

    pub fn get(&self, group: &str, kind: &str) -> Option<&Kind> {
        self.0.iter().find(|known| known.group == group && known.kind == kind)
    }

    /// By a name as kubectl takes it: `deploy`, `Deployment`, `deployments.apps`.
    pub fn named(&self, text: &str) -> Option<&Kind> {
        let text = text.to_lowercase();
        let (name, group) = text.split_once('.').map_or((text.as_str(), None), |(name, group)| (name, Some(group)));
        self.0.iter().filter(|kind| group.is_none_or(|group| kind.group == group)).find(|kind| {
            kind.plural == name || kind.kind.to_lowercase() == name || kind.aliases.iter().any(|alias| alias == name)
        })
    }
}
