//! The features that a node declares in `status.declaredFeatures`, without which it gets no pod or resize that needs them.

pub const POD_LEVEL_RESIZE: &str = "InPlacePodLevelResourcesVerticalScaling";
pub const INIT_CONTAINER_RESIZE: &str = "InPlacePodVerticalScalingInitContainers";
pub const RESTART_ALL_CONTAINERS: &str = "RestartAllContainersOnContainerExits";

/// What Keelstone's agent declares, sorted as the API demands.
pub const OF_AGENT: [&str; 4] =
    ["ExtendWebSocketsToKubelet", POD_LEVEL_RESIZE, INIT_CONTAINER_RESIZE, RESTART_ALL_CONTAINERS];

/// Whether a node has a feature. Agents before 0.3.0 declare none, and must not lose their pods during an upgrade.
pub fn has<'a>(kubelet_version: &str, declared: impl IntoIterator<Item = &'a str>, feature: &str) -> bool {
    let mut declared = declared.into_iter().peekable();
    match declared.peek() {
        None => kubelet_version.contains("-keelstone."),
        Some(_) => declared.any(|name| name == feature),
    }
}
