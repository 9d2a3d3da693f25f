//! From an agent's `/stats/summary` to the objects of `metrics.k8s.io`. Pure.

use std::collections::BTreeMap;

use keelstone_machinery::{ResourceInfo, meta};
use serde::Deserialize;
use serde_json::{Value, json};

const fn metrics(kind: &'static str, plural: &'static str, namespaced: bool) -> ResourceInfo {
    ResourceInfo {
        group: "metrics.k8s.io",
        version: "v1beta1",
        kind,
        list_kind: "",
        plural,
        singular: "",
        short_names: &[],
        categories: &[],
        namespaced,
        verbs: &["get", "list"],
        subresources: &[],
    }
}

pub const NODE_METRICS: ResourceInfo = metrics("NodeMetrics", "nodes", false);
pub const POD_METRICS: ResourceInfo = metrics("PodMetrics", "pods", true);

/// Over how long agents take the mean of processor time.
const WINDOW: &str = "10s";

/// The figures that are kept of an agent's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFigures {
    own: Option<Usage>,
    /// By namespace and uid; then each container by its name.
    pods: BTreeMap<(String, String), BTreeMap<String, Option<Usage>>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Usage {
    time: String,
    cpu_nano_cores: u64,
    memory_bytes: u64,
}

impl Usage {
    fn amounts(&self) -> Value {
        let cpu = match self.cpu_nano_cores {
            0 => "0".into(),
            nano => format!("{nano}n"),
        };
        json!({"cpu": cpu, "memory": format!("{}Ki", self.memory_bytes / 1024)})
    }
}

#[derive(Deserialize)]
struct Summary {
    node: Measured,
    #[serde(default)]
    pods: Vec<Pod>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Pod {
    pod_ref: PodRef,
    #[serde(default)]
    containers: Vec<Container>,
}

#[derive(Deserialize)]
struct PodRef {
    #[serde(default)]
    namespace: String,
    uid: String,
}

#[derive(Deserialize)]
struct Container {
    name: String,
    #[serde(flatten)]
    measured: Measured,
}

#[derive(Deserialize)]
struct Measured {
    cpu: Option<Cpu>,
    memory: Option<Memory>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Cpu {
    time: String,
    usage_nano_cores: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Memory {
    working_set_bytes: Option<u64>,
}

impl Measured {
    /// `None` if something is missing, as it is of what has just begun.
    fn usage(self) -> Option<Usage> {
        let cpu = self.cpu?;
        Some(Usage {
            cpu_nano_cores: cpu.usage_nano_cores?,
            memory_bytes: self.memory?.working_set_bytes?,
            time: cpu.time,
        })
    }
}

impl NodeFigures {
    /// # Errors
    /// If it is no summary.
    pub fn read(summary: &[u8]) -> Result<Self, String> {
        let summary: Summary = serde_json::from_slice(summary).map_err(|error| error.to_string())?;
        let container = |container: Container| (container.name, container.measured.usage());
        let pod = |Pod { pod_ref, containers }| {
            ((pod_ref.namespace, pod_ref.uid), containers.into_iter().map(container).collect())
        };
        Ok(Self { own: summary.node.usage(), pods: summary.pods.into_iter().map(pod).collect() })
    }
}

pub fn of_node(node: &Value, figures: &NodeFigures) -> Option<Value> {
    let own = figures.own.as_ref()?;
    let mut metrics = of(&NODE_METRICS, node, &own.time);
    metrics["usage"] = own.amounts();
    Some(metrics)
}

/// `None` while something is not known of one of its containers: a sum without it would mislead.
pub fn of_pod(pod: &Value, figures: &NodeFigures) -> Option<Value> {
    // A node knows a static pod by the uid in its mirror pod's annotation.
    // Any user can write that annotation, so it must not lead into another namespace.
    let of_uid = |uid: &str| figures.pods.get(&(meta::namespace(pod).to_owned(), uid.to_owned()));
    let of_static = || of_uid(pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].as_str()?);
    let containers = of_uid(meta::uid(pod)).or_else(of_static).filter(|containers| !containers.is_empty())?;
    let known = containers.iter().map(|(name, usage)| Some((name, usage.as_ref()?)));
    let known: Vec<(&String, &Usage)> = known.collect::<Option<_>>()?;
    let mut metrics = of(&POD_METRICS, pod, &known.first()?.1.time);
    metrics["metadata"]["namespace"] = json!(meta::namespace(pod));
    let containers = known.iter().map(|(name, usage)| json!({"name": name, "usage": usage.amounts()}));
    metrics["containers"] = containers.collect();
    Some(metrics)
}

/// The fields that the metrics of a node and of a pod have in common.
fn of(info: &ResourceInfo, object: &Value, time: &str) -> Value {
    let mut metadata = json!({"name": meta::name(object), "creationTimestamp": time});
    if let Some(labels) = object["metadata"].get("labels") {
        metadata["labels"] = labels.clone();
    }
    json!({
        "kind": info.kind, "apiVersion": info.gvk().api_version(), "metadata": metadata,
        "timestamp": time, "window": WINDOW,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_becomes_metrics() {
        let time = "2026-01-01T00:00:10Z";
        let used = |cpu: Value, memory: u64| json!({"cpu": {"time": time, "usageNanoCores": cpu, "usageCoreNanoSeconds": 1}, "memory": {"time": time, "workingSetBytes": memory}});
        let container = |name: &str, cpu: Value| {
            let mut container = used(cpu, 2048);
            container["name"] = json!(name);
            container
        };
        let pod = |uid: &str, containers: Vec<Value>| json!({"podRef": {"name": "p", "namespace": "n", "uid": uid}, "containers": containers});
        let summary = json!({"node": used(json!(1_500_000), 1 << 20), "pods": [
            pod("old", vec![container("a", json!(0)), container("b", json!(7))]),
            pod("young", vec![container("a", json!(1)), container("b", Value::Null)]),
            pod("empty", vec![]),
        ]});
        let figures = NodeFigures::read(summary.to_string().as_bytes()).unwrap();
        let node = of_node(&json!({"metadata": {"name": "w1", "labels": {"a": "b"}}}), &figures).unwrap();
        let expected = json!({
            "kind": "NodeMetrics", "apiVersion": "metrics.k8s.io/v1beta1",
            "metadata": {"name": "w1", "creationTimestamp": time, "labels": {"a": "b"}},
            "timestamp": time, "window": "10s", "usage": {"cpu": "1500000n", "memory": "1024Ki"},
        });
        assert_eq!(node, expected);
        let of = |uid: &str| of_pod(&json!({"metadata": {"name": "p", "namespace": "n", "uid": uid}}), &figures);
        let containers = json!([
            {"name": "a", "usage": {"cpu": "0", "memory": "2Ki"}},
            {"name": "b", "usage": {"cpu": "7n", "memory": "2Ki"}},
        ]);
        let old = of("old").unwrap();
        assert_eq!((&old["containers"], &old["metadata"]["namespace"]), (&containers, &json!("n")));
        assert_eq!([of("young"), of("empty"), of("gone")], [None, None, None]);
        let mirror = |namespace: &str| {
            let annotations = json!({"kubernetes.io/config.mirror": "old"});
            of_pod(&json!({"metadata": {"namespace": namespace, "uid": "m", "annotations": annotations}}), &figures)
        };
        assert_eq!((&mirror("n").unwrap()["containers"], mirror("other")), (&containers, None));
        assert!(NodeFigures::read(b"[]").is_err());
    }
}
