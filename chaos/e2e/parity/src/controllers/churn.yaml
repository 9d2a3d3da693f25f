# Templates for churn.rs, in the syntax of ../generate/template.rs. Each topic has few names, so that references resolve.
# A name that ends with `*` stands for one of the program's existing objects, which a controller may have created.
parts:
  - &flag {any: [true, false]}
  - &held {finalizers: {any: [[example.com/hold], null, null]}}
  - &labels {labels!: {app!: {any: [a, a, a, b]}}}
  - &selector {matchLabels!: {app!: a}}
  - &container {name!: c, image!: {any: [i, i, j]}}
  - &spec {automountServiceAccountToken!: false, containers!: [*container]}
  - &template {metadata!: {labels!: {app!: a}}, spec!: *spec}
  - &workload {replicas!: {any: [0, 1, 2]}, selector!: *selector, template!: *template}
  - &nodeName {any: [NS-m, NS-m, NS-n]}
  - &node
    apiVersion!: v1
    kind!: Node
    metadata!:
      name!: *nodeName
      labels!: {program!: {any: [NS, NS, other]}, topology.kubernetes.io/zone: {any: [y, z]}}
      annotations!: {volumes.kubernetes.io/controller-managed-attach-detach!: "true"}
    spec!:
      unschedulable: *flag
      taints!: {any: [null, null, null, [{key!: {any: [k, node.kubernetes.io/out-of-service]}, effect!: {any: [NoSchedule, NoExecute]}}]]}
    status!:
      conditions!: [{type!: Ready, status!: {any: ["True", "True", "True", "False"]}}]
      volumesInUse: {any: [null, [kubernetes.io/csi/NS-driver^h]]}
  - &podName {any: [p, p, q]}
  - &pod
    apiVersion!: v1
    kind!: Pod
    metadata!: {<<: [*held, *labels], name!: *podName}
    spec!: &placed {<<: *spec, nodeName!: {any: [*nodeName, *nodeName, ""]}}
    status!: &podStatus
      phase!: {any: [Pending, Running, Running, Running, Succeeded, Failed]}
      podIPs!: [{ip!: 10.1.0.1}]
      conditions!: [{type!: Ready, status!: {any: ["True", "True", "False"]}}]
  - &anyPod {apiVersion!: v1, kind!: Pod, metadata!: &any {<<: *held, name!: "*", labels: {app: b}}, status!: *podStatus}
  - &anyRevision {apiVersion!: apps/v1, kind!: ControllerRevision, metadata!: *any}
  - &claimName {any: [c, c, d]}
  - &volumeName {any: [NS-v, NS-v, NS-w]}
  - &storage {accessModes!: [ReadWriteOnce], storageClassName!: NS-class}
  - &request {<<: *storage, resources!: {requests!: {storage!: {any: [1Mi, 1Mi, 2Mi]}}}}
  - &claim
    apiVersion!: v1
    kind!: PersistentVolumeClaim
    metadata!: {<<: *held, name!: *claimName}
    spec!: {<<: *request, volumeName: *volumeName}
  - &disk
    <<: *storage
    capacity!: {storage!: {any: [1Mi, 2Mi, 2Mi]}}
    csi!: {driver!: NS-driver, volumeHandle!: h}
    claimRef: {any: [null, {namespace!: NS, name!: *claimName, uid: ""}]}
  - &volume {apiVersion!: v1, kind!: PersistentVolume, metadata!: {<<: *held, name!: *volumeName}, spec!: *disk}
  - &class
    apiVersion!: storage.k8s.io/v1
    kind!: StorageClass
    metadata!: {name!: NS-class}
    provisioner!: {any: [NS-driver, kubernetes.io/no-provisioner]}
    volumeBindingMode: WaitForFirstConsumer
    allowVolumeExpansion: true
  - &mounter {<<: *pod, spec!: {<<: *placed, volumes!: [{name!: v, persistentVolumeClaim!: {claimName!: *claimName}}]}}
  - &service
    apiVersion!: v1
    kind!: Service
    metadata!: {<<: *held, name!: s}
    spec!: {selector!: {any: [{app!: a}, {app!: a}, null]}, ports!: [{port!: 80}], trafficDistribution: PreferSameZone}
  - &budget
    apiVersion!: policy/v1
    kind!: PodDisruptionBudget
    metadata!: {name!: b}
    # With `maxUnavailable`, a budget follows a workload's replicas only when a pod changes, as in Kubernetes.
    spec!: {selector!: *selector, minAvailable!: 1}
  - &quota
    apiVersion!: v1
    kind!: ResourceQuota
    metadata!: {name!: quota}
    spec!: {hard!: {pods!: {any: ["1", "9"]}, requests.storage: 3Mi, services: "1", count/replicasets.apps: "2"}}
  - &replicaSet {apiVersion!: apps/v1, kind!: ReplicaSet, metadata!: {<<: [*held, *labels], name!: {any: [r, t]}}, spec!: *workload}
  - &revision
    apiVersion!: apps/v1
    kind!: ControllerRevision
    metadata!: {<<: *labels, name!: old}
    revision!: {any: [1, 9]}
    data!: {spec!: {template!: *template}}
  - &devices {devices!: {requests!: [{name!: r, exactly!: {deviceClassName!: NS-class}}]}}
  - &taint {key!: k, effect!: {any: [NoSchedule, NoExecute]}}

topics:
  binding: [*claim, *claim, *volume, *volume, *class, *mounter]
  attachment:
    - {<<: *claim, metadata!: {name!: c}, spec!: *request}
    - *volume
    - *mounter
    - *mounter
    - *node
    - {apiVersion!: storage.k8s.io/v1, kind!: CSIDriver, metadata!: {name!: NS-driver}, spec!: {attachRequired: *flag}}
    - {apiVersion!: storage.k8s.io/v1, kind!: VolumeAttachment, metadata!: {<<: *held, name!: NS*}, status!: {attached!: *flag}}
  attributes:
    - {<<: *claim, spec!: {<<: *request, volumeAttributesClassName: NS-fast}}
    - {<<: *volume, spec!: {<<: *disk, volumeAttributesClassName: NS-fast}}
    - {apiVersion!: storage.k8s.io/v1, kind!: VolumeAttributesClass, metadata!: {name!: NS-fast}, driverName!: d, parameters!: {a!: b}}
  ephemeral volumes:
    - {<<: *pod, spec!: {<<: *placed, volumes!: [{name!: v, ephemeral!: {volumeClaimTemplate!: {spec!: *request}}}]}}
    - {<<: *claim, metadata!: {<<: *held, name!: p-v}}
    - *node
  services:
    - *service
    - {apiVersion!: discovery.k8s.io/v1, kind!: EndpointSlice, metadata!: *any, endpoints: null}
    - *pod
    - *node
    - {apiVersion!: v1, kind!: Endpoints, metadata!: {name!: s}, subsets!: [{addresses!: [{ip!: 10.1.0.9}], ports!: [{port!: 80}]}]}
  deployments:
    - {apiVersion!: apps/v1, kind!: Deployment, metadata!: {<<: *held, name!: w}, spec!: {<<: *workload, paused: *flag, strategy: {type!: Recreate}}}
    - *replicaSet
    - {apiVersion!: apps/v1, kind!: ReplicaSet, metadata!: *any}
    - *anyPod
    - *pod
    - *budget
  stateful sets:
    - apiVersion!: apps/v1
      kind!: StatefulSet
      metadata!: {<<: *held, name!: w}
      spec!:
        <<: *workload
        volumeClaimTemplates!: [{metadata!: {name!: v}, spec!: {<<: *storage, resources!: {requests!: {storage!: 1Mi}}}}]
        persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}
    - {<<: *pod, metadata!: {<<: [*held, *labels], name!: {any: [w-0, w-0, w-1]}}}
    - {<<: *claim, metadata!: {<<: *held, name!: v-w-0}}
    - *anyPod
    - {any: [*revision, *anyRevision]}
    - *budget
  daemon sets:
    - apiVersion!: apps/v1
      kind!: DaemonSet
      metadata!: {<<: *held, name!: w}
      spec!: {selector!: *selector, template!: {<<: *template, spec!: {<<: *spec, nodeSelector!: {program!: NS}}}}
    - *node
    - *pod
    - *anyPod
    - {any: [*revision, *anyRevision]}
  jobs:
    - apiVersion!: batch/v1
      kind!: Job
      metadata!: {<<: *held, name!: j, ownerReferences: [{apiVersion!: batch/v1, kind!: CronJob, name!: w, uid!: "", controller!: true}]}
      # A new leader does not continue the backoff of a deleted pod, as in Kubernetes.
      spec!: {backoffLimit!: 0, manualSelector!: true, selector!: *selector, suspend: *flag, template!: &once {<<: *template, spec!: {<<: *spec, restartPolicy!: Never}}}
    - {apiVersion!: batch/v1, kind!: CronJob, metadata!: {name!: w}, spec!: {schedule!: "@yearly", successfulJobsHistoryLimit: 0, jobTemplate!: {spec!: {template!: *once}}}}
    - *pod
    - *anyPod
  quotas: [*quota, *pod, *claim, *service, *replicaSet, *budget]
  roles:
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: ClusterRole
      metadata!: {name!: {any: [NS-a, NS-b, NS-c]}, labels!: {NS!: {any: [x, y]}}}
      aggregationRule: {any: [null, {clusterRoleSelectors!: [{matchLabels!: {NS!: {any: [x, y]}}}]}]}
      rules: [{verbs!: [get, list], apiGroups!: [""], resources!: [pods]}]
  accounts:
    - {any: [*pod, *claim, {apiVersion!: v1, kind!: Namespace, metadata!: {name!: NS}}]}
    - {apiVersion!: v1, kind!: ServiceAccount, metadata!: {<<: *held, name!: &account {any: [default, a]}}, secrets: [{name!: t}]}
    - {apiVersion!: v1, kind!: ConfigMap, metadata!: {<<: *held, name!: kube-root-ca.crt}, data: {ca.crt!: x}}
    - apiVersion!: v1
      kind!: Secret
      type!: kubernetes.io/service-account-token
      metadata!: {<<: *held, name!: t, annotations!: {kubernetes.io/service-account.name!: *account}}
  owners:
    - apiVersion!: v1
      kind!: Secret
      metadata!:
        <<: *held
        name!: {any: [a, b, c]}
        ownerReferences:
          - {apiVersion!: v1, kind!: Secret, name!: {any: [a, b]}, uid!: "", blockOwnerDeletion: true}
          - {apiVersion!: v1, kind!: Secret, name!: c, uid!: "", blockOwnerDeletion: true}
  devices:
    - {<<: *pod, spec!: {<<: *placed, resourceClaims!: [{name!: a, resourceClaimName!: c}, {name!: b, resourceClaimTemplateName!: t}]}}
    - {apiVersion!: resource.k8s.io/v1, kind!: ResourceClaimTemplate, metadata!: {name!: t}, spec!: {spec!: *devices}}
    - apiVersion!: resource.k8s.io/v1
      kind!: ResourceClaim
      metadata!: {name!: c, finalizers: [resource.kubernetes.io/delete-protection]}
      spec!: *devices
      status!:
        allocation!: {devices!: {results!: [{request!: r, driver!: NS-driver, pool!: p, device!: d}]}}
        reservedFor: [{resource!: pods, name!: *podName, uid!: ""}]
    - {apiVersion!: resource.k8s.io/v1, kind!: ResourceClaim, metadata!: *any}
    - apiVersion!: resource.k8s.io/v1
      kind!: ResourceSlice
      metadata!: {name!: NS-slice}
      spec!: {driver!: NS-driver, allNodes!: true, pool!: {name!: p, generation!: 1, resourceSliceCount!: 1}, devices!: [{name!: d, taints: [*taint]}]}
    - {apiVersion!: resource.k8s.io/v1, kind!: DeviceTaintRule, metadata!: {name!: NS-rule}, spec!: {deviceSelector!: {driver!: NS-driver}, taint!: *taint}}
    - *node
