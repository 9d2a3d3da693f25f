//! The violations that a stricter policy would find in the pods that exist already.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_env::Env;
use keelstone_machinery::meta;

use super::{PodSecurityConfig, checks, level::Standard, pod::Pod};
use crate::{
    Listed,
    constants::{EXISTING_PODS_AT_ONCE, EXISTING_PODS_MAX, EXISTING_PODS_MS_MAX},
};

/// The pods that break the same rules.
struct Alike {
    /// The first of their names.
    name: String,
    count: usize,
}

/// Warnings for the pods of a namespace that would be refused from now on. Each pod is dropped once it is checked.
pub(super) async fn warnings(
    namespace: &str,
    enforce: Standard,
    pods: Vec<Listed>,
    config: &PodSecurityConfig,
    env: &Env,
) -> Vec<String> {
    let started = env.now();
    let mut total = pods.len();
    // One pod of each controller counts before all others, which are most likely the same.
    let mut controllers = BTreeSet::new();
    let (mut first, mut others) = (Vec::new(), Vec::new());
    for (index, pod) in pods.into_iter().enumerate() {
        if index % EXISTING_PODS_AT_ONCE == EXISTING_PODS_AT_ONCE - 1 {
            tokio::task::yield_now().await;
        }
        if config.exempts_runtime_class(&pod["spec"]) {
            total -= 1;
            continue;
        }
        let controller = meta::controller_of(&pod).map(|owner| owner["uid"].as_str().unwrap_or_default().to_owned());
        let list = if controller.is_none_or(|uid| controllers.insert(uid)) { &mut first } else { &mut others };
        if list.len() < EXISTING_PODS_MAX {
            let reasons: Vec<&str> = checks::violations(enforce, Pod::new(&pod)).iter().map(|v| v.reason).collect();
            list.push((meta::name(&pod).to_owned(), reasons.join(", ")));
        }
        if first.len() == EXISTING_PODS_MAX || env.now() - started > Duration::from_millis(EXISTING_PODS_MS_MAX) {
            break;
        }
    }
    first.append(&mut others);
    first.truncate(EXISTING_PODS_MAX);
    described(namespace, enforce, &first, total)
}

/// `checked` holds names of pods and what they break, which may be nothing.
fn described(namespace: &str, enforce: Standard, checked: &[(String, String)], total: usize) -> Vec<String> {
    let mut broken: BTreeMap<&str, Alike> = BTreeMap::new();
    for (name, reasons) in checked.iter().filter(|(_, reasons)| !reasons.is_empty()) {
        let alike = broken.entry(reasons).or_insert_with(|| Alike { name: name.clone(), count: 0 });
        alike.count += 1;
        if *name < alike.name {
            alike.name.clone_from(name);
        }
    }
    let mut warnings = Vec::new();
    let count = checked.len();
    if count < total {
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {count} of {total} existing pods"
        ));
    }
    if !broken.is_empty() {
        let what = "violate the new PodSecurity enforce level";
        warnings.push(format!("existing pods in namespace {namespace:?} {what} \"{enforce}\""));
    }
    let mut of_pods: Vec<String> = broken.iter().map(|(reasons, alike)| format!("{alike}: {reasons}")).collect();
    of_pods.sort_unstable();
    warnings.extend(of_pods);
    warnings
}

impl std::fmt::Display for Alike {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)?;
        match self.count {
            1 => Ok(()),
            2 => f.write_str(" (and 1 other pod)"),
            count => write!(f, " (and {} other pods)", count - 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::admission::{Level, Version};

    async fn of(count: usize) -> Vec<String> {
        let pod = |i: usize| json!({"metadata": {"name": format!("p{i:04}")}, "spec": {"hostPID": i == count - 1}});
        let pods = (0..count).map(|i| Arc::new(Arc::new(pod(i))) as Listed).collect();
        let baseline = Standard { level: Level::Baseline, version: Version::Latest };
        warnings("x", baseline, pods, &PodSecurityConfig::default(), &Env::os()).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_bounded_number_of_pods_is_looked_at() {
        let broken = "existing pods in namespace \"x\" violate the new PodSecurity enforce level \"baseline:latest\"";
        assert_eq!(of(EXISTING_PODS_MAX).await, [broken, "p2999: host namespaces"]);
        let cut = "new PodSecurity enforce level only checked against the first 3000 of 3001 existing pods";
        assert_eq!(of(EXISTING_PODS_MAX + 1).await, [cut]);
    }

    #[tokio::test(start_paused = true)]
    async fn it_ends_when_its_time_is_over() {
        let later = tokio::spawn(tokio::time::advance(Duration::from_millis(EXISTING_PODS_MS_MAX + 1)));
        let cut = "new PodSecurity enforce level only checked against the first 100 of 1000 existing pods";
        assert_eq!(of(1000).await, [cut]);
        later.await.unwrap();
    }
}
