# Pods and claims meet a random RuntimeClass, PriorityClass, StorageClass, ServiceAccount and node.
name: Classes

words:
  in: ["/api/v1/namespaces/@namespace@"]
  dry: ["dryRun=All&fieldManager=one"]
  merge: ["Content-Type: application/merge-patch+json"]
  class: ["@namespace@", "@namespace@", "@namespace@", "@namespace@", "@namespace@", "@namespace@", missing]
  size: [1Gi, 2Gi, 2Gi, 3Gi]

parts:
  - &own {name!: "@namespace@"}
  - &a {name!: a, namespace!: "@namespace@"}
  - &xy {any: [x, y]}
  - &bool {any: [true, false]}
  - &overhead {cpu!: {any: [100m, 200m]}, memory: 16Mi}
  - &selector {k: *xy, l: x}
  - &toleration
    any:
      - {key!: *xy, operator!: Exists, effect: {any: [NoSchedule, NoExecute]}}
      - {key!: *xy, value!: *xy, operator: Equal, effect: NoSchedule}
      - {key!: {any: [x, node.kubernetes.io/not-ready]}, operator!: Exists, effect!: NoExecute, tolerationSeconds: {any: [10, 20]}}
      - {operator!: Exists, effect: NoExecute}
  - &preemption {any: [Never, PreemptLowerPriority]}
  - &secret {name!: *xy}
  - &container {name!: c, image!: i}
  - &reader
    any:
      - {<<: *container, envFrom!: [{secretRef!: *secret}]}
      - {<<: *container, env!: [{name!: V, valueFrom!: {secretKeyRef!: {<<: *secret, key!: k}}}]}
      - {<<: *container, volumeMounts!: [{name!: v, mountPath!: {any: [/x, /var/run/secrets/kubernetes.io/serviceaccount]}}]}
  - &plain {serviceAccountName!: a, containers!: [*container]}
  - &reading
    <<: *plain
    automountServiceAccountToken: *bool
    imagePullSecrets: [*secret]
    containers!: [*reader]
    initContainers: [{<<: *container, name!: d, envFrom: [{secretRef!: *secret}]}]
    volumes!: [{any: [{name!: v, emptyDir!: {}}, {name!: v, secret!: {secretName!: *xy}}]}]
  - &topology {topology.kubernetes.io/zone: *xy, topology.kubernetes.io/region: *xy, topology.kubernetes.io/other: x, k: *xy}
  - &claim {accessModes!: [ReadWriteOnce], resources!: {requests!: {storage!: 2Gi}}}

needs:
  - - runtimeclasses
    - apiVersion!: node.k8s.io/v1
      kind!: RuntimeClass
      metadata!: *own
      handler!: x
      overhead: {podFixed!: *overhead}
      scheduling!: {nodeSelector: *selector, tolerations: [{key!: x, operator!: Exists, effect: NoExecute}, {key!: y, value!: *xy}]}
  - [priorityclasses, {apiVersion!: scheduling.k8s.io/v1, kind!: PriorityClass, metadata!: *own, value!: {any: [0, 1]}, preemptionPolicy: *preemption}]
  - [storageclasses, {apiVersion!: storage.k8s.io/v1, kind!: StorageClass, metadata!: *own, provisioner!: x, allowVolumeExpansion!: {any: [true, true, false]}}]
  - [nodes, {apiVersion!: v1, kind!: Node, metadata!: {<<: *own, labels!: *topology}}]
  - - serviceaccounts
    - apiVersion!: v1
      kind!: ServiceAccount
      metadata!: {<<: *a, annotations: {kubernetes.io/enforce-mountable-secrets!: {any: ["true", "1", "no"]}}}
      automountServiceAccountToken: *bool
      secrets: [{name!: x}]
      imagePullSecrets: [*secret]
  - - persistentvolumeclaims
    - {apiVersion!: v1, kind!: PersistentVolumeClaim, metadata!: *a, spec!: {<<: *claim, storageClassName!: "@class@", volumeName: x}}

requests:
  create a pod with a runtime:
    line: POST @in@/pods?@dry@
    body: {metadata!: {name!: b}, spec!: {<<: *plain, runtimeClassName!: "@class@", overhead: *overhead, nodeSelector: *selector, tolerations: [*toleration, *toleration, *toleration]}}
  create a pod with a priority:
    line: POST @in@/pods?@dry@
    body: {metadata!: {name!: b}, spec!: {<<: *plain, priorityClassName: "@class@", priority: {any: [0, 1]}, preemptionPolicy: *preemption}}
  create a pod with Secrets: {line: "POST @in@/pods?@dry@", body: {metadata!: {name!: b}, spec!: *reading}}
  create a pod on a node:
    line: POST @in@/pods?fieldManager=one
    body: {metadata!: {<<: *a, labels: *topology}, spec!: {<<: *plain, automountServiceAccountToken!: false, nodeName: "@class@", priorityClassName: "@namespace@"}}
  bind the pod:
    line: POST @in@/pods/a/binding
    body: {metadata!: {<<: *a, labels: *topology, annotations: {k!: x}}, target!: {name!: "@class@"}}
  get the pod: {line: "GET @in@/pods/a"}
  change the pod:
    line: PATCH @in@/pods/a?@dry@
    headers: "@merge@"
    body: {spec!: {any: [{priority!: null}, {preemptionPolicy!: null}, {tolerations!: null}, {tolerations!: [*toleration]}]}}
  debug the pod:
    line: PATCH @in@/pods/a/ephemeralcontainers?@dry@
    headers: "@merge@"
    body: {spec!: {ephemeralContainers!: [{<<: *container, name!: e, envFrom: [{secretRef!: *secret}]}]}}
  report on the claim:
    line: PATCH @in@/persistentvolumeclaims/a/status?fieldManager=one
    headers: "@merge@"
    body: {status!: {phase!: {any: [Bound, Bound, Bound, Pending]}, capacity: {storage!: "@size@"}, allocatedResources: {storage!: "@size@"}}}
  resize the claim:
    line: PATCH @in@/persistentvolumeclaims/a?fieldManager=one
    headers: "@merge@"
    body: {spec!: {resources!: {requests!: {storage!: "@size@"}}, volumeAttributesClassName: {any: [x, y, "", null]}}}
