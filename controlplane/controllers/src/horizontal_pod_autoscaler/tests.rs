use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{autoscaling::v2::HorizontalPodAutoscaler, core::v1::Pod},
    jiff::Timestamp,
};
use serde_json::{Value, json};

use super::{
    demand::{Sample, Samples},
    pace::History,
    plan::{self, Measured, Scale},
};

const START_S: i64 = 1_000_000;

fn merge(target: &mut Value, from: Value) {
    match from {
        Value::Object(fields) => fields.into_iter().for_each(|(key, value)| merge(&mut target[key.as_str()], value)),
        other => *target = other,
    }
}

struct World {
    autoscaler: Value,
    scale: Scale,
    samples: Samples,
    value: Option<i64>,
    history: History,
    now: Timestamp,
}

impl World {
    fn new() -> Self {
        let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}});
        let spec = json!({
            "maxReplicas": 10, "scaleTargetRef": {"kind": "Deployment", "name": "d"},
            "metrics": [{"type": "Resource", "resource": cpu}],
        });
        Self {
            autoscaler: json!({"metadata": {"name": "a", "namespace": "n"}, "spec": spec}),
            scale: Scale::default(),
            samples: Samples::new(),
            value: None,
            history: History::default(),
            now: Timestamp::from_second(START_S).unwrap(),
        }
    }

    fn add_pod(&mut self, name: &str, words: &str) {
        let (flags, numbers): (Vec<&str>, Vec<&str>) = words.split_whitespace().partition(|word| !word.contains('='));
        let numbers = numbers.iter().map(|word| word.split_once('=').unwrap());
        let numbers: BTreeMap<&str, i64> = numbers.map(|(key, value)| (key, value.parse().unwrap())).collect();
        let time = |key: &str, default_s: i64| {
            let second = START_S + numbers.get(key).copied().unwrap_or(default_s);
            Timestamp::from_second(second).unwrap().to_string()
        };
        let ready = if flags.contains(&"unready") { "False" } else { "True" };
        let requests = numbers.get("request").map(|request| json!({"cpu": format!("{request}m")}));
        let pod = json!({
            "metadata": {"name": name, "namespace": "n"},
            "spec": {"containers": [{"name": "c", "resources": {"requests": requests}}]},
            "status": {
                "phase": "Running", "startTime": time("started", -3600),
                "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": time("ready", -3590)}],
            },
        });
        self.scale.pods.push(Arc::new(serde_json::from_value::<Pod>(pod).unwrap()));
        if let Some(used) = numbers.get("used") {
            let sample = Sample { value: *used, at: self.now, window: Duration::from_secs(10) };
            self.samples.insert(name.to_owned(), sample);
        }
    }

    fn decide(&mut self) -> String {
        let autoscaler: HorizontalPodAutoscaler = serde_json::from_value(self.autoscaler.clone()).unwrap();
        let metrics = autoscaler.spec.metrics.iter().flatten();
        let measured = metrics.map(|metric| match (metric.type_.as_str(), self.value) {
            ("Resource", _) => Ok(Measured::Pods(self.samples.clone())),
            (_, Some(value)) => Ok(Measured::Value(value)),
            _ => Err("nobody measures it".to_owned()),
        });
        let measured: Vec<_> = measured.collect();
        let from = self.scale.replicas;
        let mut decision = plan::plan(&autoscaler, &self.scale, &measured, &mut self.history, self.now);
        let reason = |status: &k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscalerStatus, name: &str| {
            let found = status.conditions.iter().flatten().find(|condition| condition.type_ == name);
            found.and_then(|condition| condition.reason.clone()).unwrap_or_else(|| "-".into())
        };
        let reasons = ["AbleToScale", "ScalingLimited", "ScalingActive"].map(|name| reason(&decision.status, name));
        let why = decision.replicas.as_ref().map_or("-", |(_, why)| why).to_owned();
        plan::finish(&autoscaler, &mut decision, from, &Ok(()), self.now);
        if let Some((to, _)) = decision.replicas {
            self.history.scaled(from, to, self.now);
            (self.scale.replicas, self.scale.status_replicas) = (to, to);
            let told = decision.events.iter().filter(|(_, reason, _)| *reason == "SuccessfulRescale").count();
            assert_eq!((told, decision.status.desired_replicas), (1, to));
            // Only what it did itself is remembered from one decision to the next.
            let conditions = decision.status.conditions.iter().flatten().filter(|c| c.type_ == "ScaledToZero");
            self.autoscaler["status"] = json!({"desiredReplicas": to, "conditions": conditions.collect::<Vec<_>>()});
        }
        format!("{}; {why}; {}", self.scale.replicas, reasons.join(" "))
    }
}

#[test]
fn golden_cases() {
    let (mut world, mut case) = (World::new(), String::new());
    for (number, line) in include_str!("cases.txt").lines().map(str::trim).enumerate() {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "" | "#" => {}
            "==" => (world, case) = (World::new(), rest.to_owned()),
            "spec" => merge(&mut world.autoscaler["spec"], serde_json::from_str(rest).unwrap()),
            "replicas" => {
                let replicas = rest.parse().unwrap();
                (world.scale.replicas, world.scale.status_replicas) = (replicas, replicas);
                world.history = History::default();
            }
            "pods" => {
                let (count, words) = rest.split_once(' ').unwrap();
                (world.scale.pods, world.samples) = (Vec::new(), Samples::new());
                (0..count.parse::<usize>().unwrap()).for_each(|number| world.add_pod(&format!("p{number}"), words));
            }
            "pod" => {
                let (name, words) = rest.split_once(' ').unwrap();
                world.add_pod(name, words);
            }
            "value" => world.value = Some(rest.parse().unwrap()),
            "at" => world.now = Timestamp::from_second(START_S + rest.parse::<i64>().unwrap()).unwrap(),
            "=>" => assert_eq!(world.decide(), rest, "line {}, in case: {case}", number + 1),
            other => panic!("unknown word {other:?} in case: {case}"),
        }
    }
}
