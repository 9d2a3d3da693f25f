# What a node may do with its own objects and with those of another node.
name: Nodes

words:
  in: ["/api/v1/namespaces/@namespace@"]
  dry: ["dryRun=All&fieldManager=one"]
  node: ["@namespace@", "@namespace@", "@namespace@", "@namespace@-other"]
  as: ["Impersonate-User: system:node:@node@\nImpersonate-Group: system:nodes"]
  merging: ["@as@\nContent-Type: application/merge-patch+json"]
  name: [a, a, b]
  used: [secrets, secrets, configmaps, configmaps, persistentvolumeclaims, serviceaccounts, pods]
  selector: ["", "fieldSelector=metadata.name=@name@", "fieldSelector=spec.nodeName=@node@", "fieldSelector=spec.nodeName!=@node@"]
  # A client can make this token itself. It starts before the first name, at the latest version.
  page: ["", continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6LTEsInN0YXJ0IjoiMCJ9]
  status: ["", /status, /status]
  owned: [/api/v1/nodes, /apis/storage.k8s.io/v1/csinodes, /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases, "/apis/coordination.k8s.io/v1/namespaces/@namespace@/leases"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &ref {name!: "@name@"}
  - &container {name!: c, image!: i}
  - &plain {automountServiceAccountToken!: false, nodeName!: "@node@", containers!: [*container]}
  - &reader
    any:
      - {<<: *container, name!: d, envFrom!: [{secretRef!: *ref}, {configMapRef!: *ref}]}
      - {<<: *container, name!: d, env!: [{name!: V, valueFrom!: {any: [{secretKeyRef!: &key {<<: *ref, key!: k}}, {configMapKeyRef!: *key}]}}]}
  - &volume
    any:
      - {name!: v, emptyDir!: {}}
      - {name!: v, secret!: {secretName!: "@name@"}}
      - {name!: v, configMap!: *ref}
      - {name!: v, persistentVolumeClaim!: {claimName!: "@name@"}}
      - {name!: v, projected!: {sources!: [{secret!: *ref}, {configMap!: *ref}, {serviceAccountToken!: {path!: t, audience: x}}]}}
      - {name!: v, projected!: {sources!: [{clusterTrustBundle!: {name!: a, path!: t}}]}}
      - {name!: v, csi!: {driver!: d, nodePublishSecretRef: *ref}}
      - {name!: v, azureFile!: {secretName!: "@name@", shareName!: s}}
      - {name!: v, flexVolume!: {driver!: d, secretRef: *ref}}
      - {name!: v, ephemeral!: {volumeClaimTemplate!: {spec!: &claim {accessModes!: [ReadWriteOnce], resources!: {requests!: {storage!: 1Mi}}}}}}
  - &labels
    any:
      - {k!: x}
      - {kubernetes.io/hostname!: x}
      - {topology.kubernetes.io/zone!: x}
      - {a.node.kubernetes.io/k!: x}
      - {kubelet.kubernetes.io/k!: x}
      - {node-role.kubernetes.io/master!: {any: [x, null]}}
      - {a.node-restriction.kubernetes.io/k!: x}
      - {a.k8s.io/k!: x}
      - {notkubernetes.io/k!: x}
  - &owner {apiVersion!: v1, kind!: {any: [Node, Node, Node, Pod]}, name!: "@node@", uid!: {any: ["${nodes}", "${nodes}", "${nodes}", x]}, controller!: {any: [true, true, true, false]}}
  - &metadata {any: [{labels!: *labels}, {labels!: *labels}, {annotations!: {k!: x}}, {finalizers!: [example.com/p]}, {ownerReferences!: [{<<: *owner, uid!: x}]}]}

needs:
  - [nodes, {apiVersion!: v1, kind!: Node, metadata!: {name!: "@namespace@", labels: {node-role.kubernetes.io/master!: x}}}]
  - [secrets, {apiVersion!: v1, kind!: Secret, metadata!: *a}]
  - [configmaps, {apiVersion!: v1, kind!: ConfigMap, metadata!: *a}]
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [persistentvolumeclaims, {apiVersion!: v1, kind!: PersistentVolumeClaim, metadata!: *a, spec!: *claim}]
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: *a
      spec!: {<<: *plain, serviceAccountName!: a, resourceClaims!: [{name!: x, resourceClaimTemplateName!: x}], imagePullSecrets: [*ref], initContainers: [*reader], volumes!: [{any: [*volume, *volume, {name!: v, persistentVolumeClaim!: {claimName!: a}}]}]}

requests:
  get: {line: "GET @in@/@used@/@name@", headers: "@as@"}
  list: {line: "GET @in@/@used@?@selector@&@page@", headers: "@as@"}
  delete: {line: "DELETE @in@/@used@/@name@?dryRun=All", headers: "@as@"}
  get its own: {line: "GET @owned@/@node@", headers: "@as@"}
  list its own: {line: "GET @owned@?fieldSelector=metadata.name=@node@", headers: "@as@"}
  delete its own: {line: "DELETE @owned@/@node@?dryRun=All", headers: "@as@"}
  create its own: {line: "POST @owned@?@dry@", headers: "@as@", body: {metadata!: {name!: "@node@", labels: *labels}}}
  patch the node:
    line: PATCH /api/v1/nodes/@namespace@?@dry@
    headers: "@merging@"
    body: {metadata: *metadata, spec: {any: [{unschedulable!: true}, {taints!: [{key!: k, effect!: NoSchedule}]}, {taints!: []}, {providerID!: x}]}}
  patch the node's status: {line: "PATCH /api/v1/nodes/@namespace@/status?@dry@", headers: "@merging@", body: {metadata!: *metadata}}
  patch the pod:
    line: PATCH @in@/pods/a@status@?@dry@
    headers: "@merging@"
    body: {metadata: *metadata, status!: {any: [{phase!: Running}, {resourceClaimStatuses!: [{name!: x}]}]}}
  patch the claim:
    line: PATCH @in@/persistentvolumeclaims/a/status?@dry@
    headers: "@merging@"
    body: {metadata: *metadata, status!: {any: [{capacity!: {storage!: 2Mi}}, {allocatedResources!: {storage!: 2Mi}}, {phase!: Bound}, {accessModes!: []}]}}
  eviction: {line: "POST @in@/pods/a/eviction?dryRun=All", headers: "@as@", body: {metadata!: *a}}
  mirror pod:
    line: POST @in@/pods?@dry@
    headers: "@as@"
    body:
      metadata!: {name!: m, annotations!: {kubernetes.io/config.mirror!: x}, ownerReferences!: {any: [[*owner], [*owner], [*owner], [], [{<<: *owner, blockOwnerDeletion!: true}]]}}
      spec!: {any: [*plain, {<<: *plain, volumes!: [*volume]}, {<<: *plain, volumes!: [*volume]}, {<<: *plain, serviceAccountName: a, initContainers: [*reader]}]}
  token:
    line: POST @in@/serviceaccounts/a/token
    headers: "@as@"
    body: {spec!: {audiences: [x, y], boundObjectRef!: {apiVersion!: v1, kind!: {any: [Pod, Pod, Pod, Secret]}, name!: "@name@", uid!: {any: ["${pods}", "${pods}", x, ""]}}}}
