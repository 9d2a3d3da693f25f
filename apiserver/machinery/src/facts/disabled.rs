/// The fields of a type that belong to features which are off in this version of Kubernetes. What clients say there is passed
/// over without a word, so that nobody relies on what nothing acts upon.
pub fn disabled_fields(type_name: &str) -> &'static [&'static str] {
    match type_name {
        "batch.v1.JobSpec" => &["scheduling"],
        "coordination.v1.LeaseSpec" => &["preferredHolder", "strategy"],
        "core.v1.ClusterTrustBundleProjection"
        | "core.v1.DownwardAPIVolumeFile"
        | "core.v1.KeyToPath"
        | "core.v1.PodCertificateProjection"
        | "core.v1.ServiceAccountTokenProjection" => &["user"],
        "core.v1.ConfigMapVolumeSource"
        | "core.v1.DownwardAPIVolumeSource"
        | "core.v1.ProjectedVolumeSource"
        | "core.v1.SecretVolumeSource" => &["defaultUser"],
        "core.v1.EmptyDirVolumeSource" | "core.v1.GRPCAction" => &["mode"],
        "core.v1.HTTPGetAction" => &["protocol"],
        "core.v1.Lifecycle" => &["stopSignal"],
        "core.v1.NodeSpec" => &["configSource", "podPreemptionPolicy"],
        "core.v1.NodeStatus" => &["config"],
        "core.v1.PersistentVolumeClaimStatus" => &["healthStatus"],
        "core.v1.PodSpec" => &["evictionResponders", "schedulingGroup"],
        "core.v1.PodStatus" => &["nodeAllocatableResourceClaimStatuses", "volumeHealth"],
        "core.v1.VolumeMount" => &["bindMountOptions"],
        "core.v1.VolumeMountStatus" => &["volumeStatus"],
        "discovery.v1.Endpoint" => &["deprecatedTopology"],
        "resource.v1.Device" => &["nodeAllocatableResources"],
        "resource.v1.DeviceAttribute" => &["bools", "ints", "strings", "versions"],
        "resource.v1.DeviceCounterConsumption" => &["compatibilityGroups"],
        "resource.v1.DeviceRequestAllocationResult" => &["skipNodeOperations"],
        "resource.v1.DeviceSubRequest" | "resource.v1.ExactDeviceRequest" => &["derivedAttributes"],
        "resource.v1.ResourceSliceSpec" => &["partitionTypeAttribute", "skipNodeOperations"],
        "storage.v1.CSINodeStatus" => &["storageHealth"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Facts;

    #[test]
    fn all_are_fields_of_the_table() {
        let mut count = 0;
        for (_, ty) in Facts::global().types() {
            for field in disabled_fields(&ty.name) {
                assert!(ty.fields.contains_key(*field), "{}.{field}", ty.name);
                count += 1;
            }
        }
        assert_eq!(count, 39);
    }
}
