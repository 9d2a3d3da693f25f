//! The graph that leads from API objects to nodes: a Secret through a pod that uses it, a volume through its claim.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use keelstone_machinery::meta;
use serde_json::Value;

use super::references::{self, text};

/// An API object as `secrets/<namespace>/<name>` or `nodes//<name>`.
type Key = Box<str>;

/// From, to: it leads to a node, or from a volume or its Secret to a claim.
type Edge = (Key, Key);

const CLAIMS: &str = "persistentvolumeclaims";

/// Where the source of a volume names a Secret that the node itself needs, and where its namespace.
const SECRETS_OF_VOLUMES: [(&str, &str); 11] = [
    ("/spec/azureFile/secretName", "/spec/azureFile/secretNamespace"),
    ("/spec/cephfs/secretRef/name", "/spec/cephfs/secretRef/namespace"),
    ("/spec/cinder/secretRef/name", "/spec/cinder/secretRef/namespace"),
    ("/spec/csi/nodeExpandSecretRef/name", "/spec/csi/nodeExpandSecretRef/namespace"),
    ("/spec/csi/nodePublishSecretRef/name", "/spec/csi/nodePublishSecretRef/namespace"),
    ("/spec/csi/nodeStageSecretRef/name", "/spec/csi/nodeStageSecretRef/namespace"),
    ("/spec/flexVolume/secretRef/name", "/spec/flexVolume/secretRef/namespace"),
    ("/spec/iscsi/secretRef/name", "/spec/iscsi/secretRef/namespace"),
    ("/spec/rbd/secretRef/name", "/spec/rbd/secretRef/namespace"),
    ("/spec/scaleIO/secretRef/name", "/spec/scaleIO/secretRef/namespace"),
    ("/spec/storageos/secretRef/name", "/spec/storageos/secretRef/namespace"),
];

/// Ways from objects to nodes, kept up to date by one change after the other. A pod's node is known, so what the pod
/// uses leads to the node directly: a question costs the same however many pods there are.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Graph {
    edges: BTreeSet<Arc<Edge>>,
    /// The edges that each object makes, if any, by resource and key: they go when the object goes. They are shared
    /// with `edges`, which keeps an edge as long as some object makes it.
    made: BTreeMap<Key, Box<[Arc<Edge>]>>,
}

impl Graph {
    /// Takes the new state of one object; `None`: it is gone.
    pub fn apply(&mut self, resource: &str, key: &str, new: Option<&Value>) {
        let maker = format!("{resource}/{key}");
        let after = new.map_or_else(Vec::new, |object| edges(resource, object));
        // Most changes are reports of a pod's status.
        let before = self.made.get(maker.as_str()).map_or(&[][..], |edges| edges);
        if before.iter().map(|edge| &**edge).eq(&after) {
            return;
        }
        let after: Box<[Arc<Edge>]> = after.into_iter().map(|edge| self.shared(edge)).collect();
        let before = match after.is_empty() {
            true => self.made.remove(maker.as_str()),
            false => self.made.insert(maker.into(), after),
        };
        for edge in before.into_iter().flatten() {
            // Only this reference and the reference in `edges` are left, so no object makes the edge any more.
            if Arc::strong_count(&edge) == 2 {
                self.edges.remove(&edge);
            }
        }
    }

    /// The one copy of the edge that all objects that make it share.
    fn shared(&mut self, edge: Edge) -> Arc<Edge> {
        if let Some(known) = self.edges.get(&edge) {
            return known.clone();
        }
        let edge = Arc::new(edge);
        self.edges.insert(edge.clone());
        edge
    }

    /// True if a way leads from the object to the node.
    pub fn leads(&self, resource: &str, namespace: &str, name: &str, node: &str) -> bool {
        let (from, node) = (key(resource, namespace, name), key("nodes", "", node));
        // Claims come after nodes in the order of the edges.
        let first_claim = (from.clone(), key(CLAIMS, "", ""));
        let mut claims = self.edges.range(first_claim..).take_while(|edge| edge.0 == from);
        self.edges.contains(&(from.clone(), node.clone()))
            || claims.any(|edge| self.edges.contains(&(edge.1.clone(), node.clone())))
    }
}

fn key(resource: &str, namespace: &str, name: &str) -> Key {
    format!("{resource}/{namespace}/{name}").into()
}

/// The edges that one object makes.
fn edges(resource: &str, object: &Value) -> Vec<Edge> {
    let own = key(resource, meta::namespace(object), meta::name(object));
    if resource == "persistentvolumes" {
        return edges_of_volume(own, object);
    }
    let Some(node) = text(object, "/spec/nodeName").map(|node| key("nodes", "", node)) else { return Vec::new() };
    let mut from = vec![own];
    // A node may make mirror pods: they must not open anything to it.
    if resource == "pods" && !references::is_mirror(object) {
        let mut add = |resource: &str, name: &str| from.push(key(resource, meta::namespace(object), name));
        references::service_account(object).into_iter().for_each(|name| add("serviceaccounts", name));
        references::secrets(object).for_each(|name| add("secrets", name));
        references::config_maps(object).for_each(|name| add("configmaps", name));
        references::resource_claims(object).for_each(|name| add("resourceclaims", name));
        let volumes = references::items(object, "/spec/volumes");
        volumes.filter_map(|volume| references::claim_of_volume(object, volume)).for_each(|name| add(CLAIMS, &name));
    }
    from.into_iter().map(|from| (from, node.clone())).collect()
}

fn edges_of_volume(own: Key, volume: &Value) -> Vec<Edge> {
    let Some(name) = text(volume, "/spec/claimRef/name") else { return Vec::new() };
    let namespace = text(volume, "/spec/claimRef/namespace").unwrap_or_default();
    let claim = key(CLAIMS, namespace, name);
    let secret =
        |(name, of): &(&str, &str)| Some(key("secrets", text(volume, of).unwrap_or(namespace), text(volume, name)?));
    let from = std::iter::once(own).chain(SECRETS_OF_VOLUMES.iter().filter_map(secret));
    from.map(|from| (from, claim.clone())).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const NODES: [&str; 3] = ["n0", "n1", "n2"];

    /// A pod as the test thinks of it.
    #[derive(Clone, Debug)]
    struct Model {
        /// `None`: not bound yet.
        node: Option<usize>,
        mirror: bool,
        secrets: Vec<u8>,
        claim: Option<u8>,
    }

    impl Model {
        fn pod(&self, name: usize) -> Value {
            let mut volumes: Vec<Value> =
                self.secrets.iter().map(|s| json!({"name": "a", "secret": {"secretName": format!("s{s}")}})).collect();
            volumes.extend(self.claim.map(|c| json!({"persistentVolumeClaim": {"claimName": format!("c{c}")}})));
            let mut pod = json!({
                "metadata": {"namespace": "x", "name": format!("p{name}")},
                "spec": {"nodeName": self.node.map(|n| NODES[n]), "volumes": volumes},
            });
            if self.mirror {
                pod["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "m"});
            }
            pod
        }
    }

    fn model() -> impl Strategy<Value = Option<Model>> {
        let parts = (
            prop::option::weighted(0.8, 0..NODES.len()),
            prop::bool::weighted(0.1),
            prop::collection::vec(0..4u8, 0..4),
            prop::option::of(0..3u8),
        );
        prop::option::weighted(
            0.7,
            parts.prop_map(|(node, mirror, secrets, claim)| Model { node, mirror, secrets, claim }),
        )
    }

    /// A volume with its claim and its Secret.
    fn volume(name: usize, parts: (u8, u8)) -> Value {
        let secret = json!({"namespace": "y", "name": format!("s{}", parts.1)});
        json!({
            "metadata": {"name": format!("v{name}")},
            "spec": {"claimRef": {"namespace": "x", "name": format!("c{}", parts.0)}, "csi": {"nodeStageSecretRef": secret}},
        })
    }

    proptest! {
        /// After any changes the graph is the one of the objects that are there, and says what a look at all of them says.
        #[test]
        fn the_graph_is_what_all_objects_make(
            pods in prop::collection::vec((0..6usize, model()), 0..40),
            volumes in prop::collection::vec((0..4usize, prop::option::of((0..3u8, 0..3u8))), 0..12),
        ) {
            let mut graph = Graph::default();
            let (mut pods_now, mut volumes_now) = (BTreeMap::new(), BTreeMap::new());
            for (name, new) in pods {
                graph.apply("pods", &format!("x/p{name}"), new.as_ref().map(|m| m.pod(name)).as_ref());
                match new {
                    Some(new) => pods_now.insert(name, new),
                    None => pods_now.remove(&name),
                };
            }
            for (name, new) in volumes {
                graph.apply("persistentvolumes", &format!("v{name}"), new.map(|parts| volume(name, parts)).as_ref());
                match new {
                    Some(new) => volumes_now.insert(name, new),
                    None => volumes_now.remove(&name),
                };
            }
            let mut anew = Graph::default();
            for (name, model) in &pods_now {
                anew.apply("pods", &format!("x/p{name}"), Some(&model.pod(*name)));
            }
            for (name, parts) in &volumes_now {
                anew.apply("persistentvolumes", &format!("v{name}"), Some(&volume(*name, *parts)));
            }
            prop_assert_eq!(&graph, &anew);
            for (n, node) in NODES.iter().enumerate() {
                let here = || pods_now.values().filter(|p| p.node == Some(n) && !p.mirror);
                let claimed = |c: u8| here().any(|p| p.claim == Some(c));
                for i in 0..4u8 {
                    let leads = |resource: &str, namespace: &str, name: String| graph.leads(resource, namespace, &name, node);
                    prop_assert_eq!(leads("secrets", "x", format!("s{i}")), here().any(|p| p.secrets.contains(&i)));
                    prop_assert_eq!(leads(CLAIMS, "x", format!("c{i}")), claimed(i));
                    let of_volume = volumes_now.values().any(|v| v.1 == i && claimed(v.0));
                    prop_assert_eq!(leads("secrets", "y", format!("s{i}")), of_volume);
                    let bound = volumes_now.get(&usize::from(i)).is_some_and(|v| claimed(v.0));
                    prop_assert_eq!(leads("persistentvolumes", "", format!("v{i}")), bound);
                }
            }
        }
    }

    #[test]
    fn every_reference_of_a_pod_leads_to_its_node() {
        let pod = json!({
            "metadata": {"namespace": "x", "name": "p"},
            "spec": {
                "nodeName": "n", "serviceAccountName": "robot", "imagePullSecrets": [{"name": "pull"}],
                "initContainers": [{"envFrom": [{"secretRef": {"name": "from"}}, {"configMapRef": {"name": "from"}}]}],
                "containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "env"}}}]}],
                "ephemeralContainers": [{"env": [{"valueFrom": {"configMapKeyRef": {"name": "late"}}}]}],
                "resourceClaims": [{"resourceClaimName": "gpu"}, {"resourceClaimTemplateName": "t"}],
                "volumes": [
                    {"name": "a", "configMap": {"name": "volume"}},
                    {"name": "b", "ephemeral": {"volumeClaimTemplate": {}}},
                    {"name": "c", "projected": {"sources": [{"secret": {"name": "part"}}, {"configMap": {"name": "part"}}]}},
                    {"name": "d", "csi": {"nodePublishSecretRef": {"name": "csi"}}},
                ],
            },
            "status": {"resourceClaimStatuses": [{"name": "t", "resourceClaimName": "p-t"}]},
        });
        let mut graph = Graph::default();
        graph.apply("pods", "x/p", Some(&pod));
        let wanted = [
            "configmaps/x/from",
            "configmaps/x/late",
            "configmaps/x/part",
            "configmaps/x/volume",
            "persistentvolumeclaims/x/p-b",
            "pods/x/p",
            "resourceclaims/x/gpu",
            "resourceclaims/x/p-t",
            "secrets/x/csi",
            "secrets/x/env",
            "secrets/x/from",
            "secrets/x/part",
            "secrets/x/pull",
            "serviceaccounts/x/robot",
        ];
        let found: Vec<&str> = graph.edges.iter().map(|edge| &*edge.0).collect();
        assert_eq!(found, wanted);
        assert!(graph.edges.iter().all(|edge| &*edge.1 == "nodes//n"));
        graph.apply("pods", "x/p", None);
        assert_eq!(graph, Graph::default());
    }
}
