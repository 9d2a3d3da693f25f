//! Reads kube-scheduler's configuration file. A setting that would change decisions and cannot be followed is an error.

use std::collections::BTreeMap;

use keelstone_machinery::codec;
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Map, Value};

use super::{Profile, Tuning};
use crate::{
    constants::DEFAULT_SCHEDULER,
    plugins::{self, Arguments},
};

const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";
/// Settings of kube-scheduler's process and of its effort.
const IGNORED: [&str; 9] = [
    "clientConnection",
    "delayCacheUntilActive",
    "enableContentionProfiling",
    "enableProfiling",
    "leaderElection",
    "parallelism",
    "percentageOfNodesToScore",
    "podInitialBackoffSeconds",
    "podMaxBackoffSeconds",
];
const POINTS: [&str; 13] = [
    "multiPoint",
    "preEnqueue",
    "queueSort",
    "preFilter",
    "filter",
    "postFilter",
    "preScore",
    "score",
    "reserve",
    "permit",
    "preBind",
    "bind",
    "postBind",
];
const PREEMPTION: &str = "DefaultPreemption";
/// The plugins that the scheduler's loop relies on, each with an extension point at which it must stay.
const FIXED: [(&str, &str); 5] = [
    ("SchedulingGates", "preEnqueue"),
    ("PrioritySort", "queueSort"),
    ("DefaultBinder", "bind"),
    ("VolumeBinding", "filter"),
    ("DynamicResources", "filter"),
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Written {
    scheduler_name: Option<String>,
    plugins: Option<Points>,
    plugin_config: Option<Vec<PluginConfig>>,
    #[serde(rename = "percentageOfNodesToScore")]
    _sample: IgnoredAny,
}

#[derive(Default, Deserialize)]
struct Points(BTreeMap<String, PluginSet>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PluginSet {
    enabled: Vec<Named>,
    disabled: Vec<Named>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
    weight: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PluginConfig {
    name: String,
    args: Option<Map<String, Value>>,
}

impl Profile {
    /// The profiles of a KubeSchedulerConfiguration in YAML or JSON.
    ///
    /// # Errors
    /// The setting that is wrong or that this scheduler cannot follow.
    pub fn read(file: &[u8]) -> Result<Vec<Self>, String> {
        let mut file = codec::decode(codec::YAML, file, None).map_err(|error| error.message)?.object;
        if file["apiVersion"] != API_VERSION || file["kind"] != KIND {
            return Err(format!("the file is not a {KIND} of {API_VERSION}"));
        }
        let is_known = |key: &str| ["apiVersion", "kind", "profiles"].contains(&key) || IGNORED.contains(&key);
        if let Some((key, _)) = file.as_object().into_iter().flatten().find(|(key, _)| !is_known(key)) {
            return Err(format!("this scheduler has no setting {key:?}"));
        }
        let mut profiles: Vec<Self> = Vec::new();
        for (index, written) in typed::<Option<Vec<Value>>>(file["profiles"].take())?.into_iter().flatten().enumerate()
        {
            let profile = typed(written).and_then(profile).map_err(|why| format!("profiles[{index}]: {why}"))?;
            if profiles.iter().any(|other| other.name == profile.name) {
                return Err(format!("two profiles have the schedulerName {:?}", profile.name));
            }
            profiles.push(profile);
        }
        Ok(profiles)
    }
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    serde_json::from_value(value).map_err(|error| error.to_string())
}

fn profile(written: Written) -> Result<Profile, String> {
    let mut profile = Profile::named(written.scheduler_name.as_deref().unwrap_or(DEFAULT_SCHEDULER));
    let points = written.plugins.unwrap_or_default();
    for plugin in plugins::all().iter().filter(|plugin| plugin.name() != plugins::UNSUPPORTED) {
        let filters = points.weight(plugin.name(), "filter", 1) > 0;
        profile
            .tunings
            .insert(plugin.name(), Tuning { filters, weight: points.weight(plugin.name(), "score", plugin.weight()) });
    }
    profile.preempts = points.weight(PREEMPTION, "postFilter", 1) > 0;
    points.check(|name| profile.tunings.contains_key(name))?;
    for PluginConfig { name, args } in written.plugin_config.into_iter().flatten() {
        set(&mut profile.arguments, &name, args.unwrap_or_default())
            .map_err(|why| format!("pluginConfig of {name}: {why}"))?;
    }
    Ok(profile)
}

impl Points {
    /// A plugin's weight at an extension point; 0 if it is disabled there. The point's own lists take precedence over `multiPoint`.
    fn weight(&self, plugin: &str, point: &str, default: i64) -> i64 {
        let chosen = |set: &PluginSet| match set.enabled.iter().find(|named| named.name == plugin) {
            Some(named) => Some(i64::from(named.weight.unwrap_or(1).max(1))),
            None => set.disabled.iter().any(|named| named.name == plugin || named.name == "*").then_some(0),
        };
        [point, "multiPoint"].iter().find_map(|point| chosen(self.0.get(*point)?)).unwrap_or(default)
    }

    fn check(&self, is_plugin: impl Fn(&str) -> bool) -> Result<(), String> {
        let is_known =
            |name: &str| is_plugin(name) || name == PREEMPTION || FIXED.iter().any(|(fixed, _)| *fixed == name);
        for (point, set) in &self.0 {
            if !POINTS.contains(&point.as_str()) {
                return Err(format!("{point:?} is not an extension point"));
            }
            if let Some(unknown) = set.enabled.iter().find(|named| !is_known(&named.name)) {
                return Err(format!("this scheduler has no plugin {:?}", unknown.name));
            }
        }
        match FIXED.iter().find(|(plugin, point)| self.weight(plugin, point, 1) == 0) {
            Some((plugin, point)) => Err(format!("{plugin} cannot be disabled at {point}")),
            None => Ok(()),
        }
    }
}

fn set(arguments: &mut Arguments, plugin: &str, mut given: Map<String, Value>) -> Result<(), String> {
    given.retain(|key, _| key != "apiVersion" && key != "kind");
    match plugin {
        "NodeResourcesFit" => arguments.resources_fit = typed(given.into())?,
        "NodeAffinity" => arguments.node_affinity = typed(given.into())?,
        "PodTopologySpread" => arguments.topology_spread = typed(given.into())?,
        "InterPodAffinity" => arguments.inter_pod_affinity = typed(given.into())?,
        _ if given.is_empty() => {}
        _ => return Err("this scheduler accepts no arguments for this plugin".into()),
    }
    arguments.resources_fit.scoring_strategy.check().and(arguments.topology_spread.check())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(rest: &str) -> Result<Vec<Profile>, String> {
        Profile::read(format!("\u{feff}apiVersion: {API_VERSION}\r\nkind: {KIND}\r\n{rest}").as_bytes())
    }

    #[test]
    fn a_setting_that_cannot_be_followed_is_named() {
        for (rest, said) in [
            ("extenders: [{urlPrefix: a}]", "no setting \"extenders\""),
            ("profiles: [{}, {}]", "two profiles"),
            ("profiles: [{schedulername: a}]", "profiles[0]: unknown field `schedulername`"),
            ("profiles: [{plugins: {scores: {}}}]", "not an extension point"),
            ("profiles: [{plugins: {score: {enabled: [{name: Own}]}}}]", "no plugin \"Own\""),
            ("profiles: [{plugins: {filter: {disabled: [{name: '*'}]}}}]", "VolumeBinding cannot be disabled"),
            (
                "profiles: [{pluginConfig: [{name: VolumeBinding, args: {bindTimeoutSeconds: 1}}]}]",
                "accepts no arguments",
            ),
            (
                "profiles: [{pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: Most}}}]}]",
                "`MostAllocated`",
            ),
            (
                "profiles: [{pluginConfig: [{name: PodTopologySpread, args: {defaultConstraints: [{}]}}]}]",
                "defaultingType",
            ),
        ] {
            let error = read(rest).unwrap_err();
            assert!(error.contains(said), "{rest}: {error}");
        }
    }

    #[test]
    fn preemption_can_be_turned_off() {
        let profiles =
            read("profiles: [{}, {schedulerName: b, plugins: {postFilter: {disabled: [{name: '*'}]}}}]").unwrap();
        assert!(profiles[0].preempts && !profiles[1].preempts);
        assert!(read("").unwrap().is_empty());
    }
}
