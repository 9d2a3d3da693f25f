# Pods, claims and Services change under two quotas with scopes and a LimitRange. Admission alone charges the quotas.
name: Quotas

words:
  in: ["/api/v1/namespaces/@namespace@"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  name: [a, b, c]
  quota: [a, b]
  cpu: [100m, 100m, 300m, "1"]
  memory: [64Mi, 128Mi]
  size: [1Gi, 2Gi, 3Gi]
  # kube-apiserver's admission reads quotas from a cache.
  pause: ["Pause: 300ms"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &quota {apiVersion!: v1, kind!: ResourceQuota, metadata!: *a}
  - &amounts {cpu: "@cpu@", memory: "@memory@", ephemeral-storage: "@size@"}
  - &resources
    any:
      - {}
      - {requests!: *amounts}
      - {limits!: {<<: *amounts, cpu!: "@cpu@", memory!: "@memory@", example.com/gpu: "1", hugepages-2Mi: 2Mi}}
      - {requests!: {cpu!: 100m, memory!: 64Mi}, limits!: {cpu!: "@cpu@", memory!: "@memory@"}}
  - &container {name!: c, image!: i, resources!: *resources}
  - &term {topologyKey!: k, namespaces: [x], namespaceSelector: {}}
  - &pod
    serviceAccountName!: a
    automountServiceAccountToken!: false
    containers!: [*container, {<<: *container, name!: d}]
    initContainers: [{<<: *container, name!: e, restartPolicy: Always}, {<<: *container, name!: f}]
    resources: {any: [null, null, {limits!: {cpu: "3", memory!: 1Gi}}, {requests!: {cpu!: "3"}}]}
    activeDeadlineSeconds: 10
    priorityClassName: "@namespace@"
    affinity: {podAntiAffinity!: {any: [{requiredDuringSchedulingIgnoredDuringExecution!: [*term]}, {preferredDuringSchedulingIgnoredDuringExecution!: [{weight!: 1, podAffinityTerm!: *term}]}]}}
  - &scope
    any:
      - {scopeName!: {any: [Terminating, NotTerminating, NotBestEffort, CrossNamespacePodAffinity]}, operator!: Exists}
      - {scopeName!: PriorityClass, operator!: {any: [Exists, DoesNotExist]}}
      - {scopeName!: PriorityClass, operator!: {any: [In, NotIn]}, values!: ["@namespace@"]}
  - &for-pods {pods!: {any: ["1", "2", "9"]}, requests.cpu: {any: ["1", "9"]}, limits.memory: {any: [256Mi, 9Gi]}}
  - &for-claims {persistentvolumeclaims: "2", requests.storage!: {any: [3Gi, 9Gi]}}
  - &for-all
    <<: *for-claims
    count/pods: "2"
    cpu: {any: [null, null, "9"]}
    requests.ephemeral-storage: 9Gi
    requests.example.com/gpu: "2"
    hugepages-2Mi: 4Mi
    "@namespace@.storageclass.storage.k8s.io/requests.storage": 3Gi
    services.nodeports!: "3"
    services.loadbalancers: "1"
  - &none
    {pods!: "0", count/pods!: "0", cpu!: "0", requests.cpu!: "0", limits.memory!: "0", requests.ephemeral-storage!: "0",
     requests.example.com/gpu!: "0", hugepages-2Mi!: "0", persistentvolumeclaims!: "0", requests.storage!: "0",
     "@namespace@.storageclass.storage.k8s.io/requests.storage!": "0", services.nodeports!: "0", services.loadbalancers!: "0"}
  - &ports [{name!: p, port!: 80}, {name!: q, port!: 81}]
  - &service {type!: {any: [ClusterIP, NodePort, LoadBalancer]}, ports!: *ports}
  - &storage {requests!: {storage!: "@size@"}}
  - &limit
    any:
      - {type!: Container, default: {cpu: "1", memory!: 128Mi}, defaultRequest: {cpu!: 100m}, maxLimitRequestRatio: {cpu!: "5"}}
      - {type!: Container, max!: {cpu!: {any: [500m, "1"]}}, min: {memory!: 100Mi}}
      - {type!: Pod, max!: {cpu!: {any: ["1", "3"]}}, min: {memory!: 100Mi}}
      - {type!: PersistentVolumeClaim, max!: {storage!: 2Gi}}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [priorityclasses, {apiVersion!: scheduling.k8s.io/v1, kind!: PriorityClass, metadata!: {name!: "@namespace@"}, value!: 1}]
  - [storageclasses, {apiVersion!: storage.k8s.io/v1, kind!: StorageClass, metadata!: {name!: "@namespace@"}, provisioner!: x, allowVolumeExpansion!: true}]
  - [limitranges, {apiVersion!: v1, kind!: LimitRange, metadata!: *a, spec!: {limits: [*limit]}}]
  - [resourcequotas, {<<: *quota, spec!: {hard!: {pods!: "9"}}}]
  - - resourcequotas
    - <<: *quota
      metadata!: {<<: *a, name!: b}
      spec!:
        any:
          - {hard!: {pods!: "9"}, scopeSelector!: {matchExpressions!: {all: [*scope]}}}
          - {hard!: {pods!: "9"}, scopes!: [NotBestEffort], scopeSelector: {matchExpressions!: {all: [*scope]}}}
          - {hard!: {pods!: "9"}, scopes!: [BestEffort]}
          - hard!: {requests.storage!: 9Gi}
            scopeSelector!: {matchExpressions!: [{scopeName!: VolumeAttributesClass, operator!: {any: [In, NotIn]}, values!: [x]}]}

requests:
  count for the first quota: {line: "PATCH @in@/resourcequotas/a/status?fieldManager=one", headers: "@merge@\n@pause@", body: {status!: {hard!: *for-all, used!: *none}}}
  count for the second quota: {line: "PATCH @in@/resourcequotas/b/status?fieldManager=one", headers: "@merge@\n@pause@", body: {status!: {hard!: {<<: [*for-pods, *for-claims]}, used!: *none}}}
  read a quota: {line: "GET @in@/resourcequotas/@quota@"}
  read the quotas: {line: "GET @in@/resourcequotas"}
  create a charged pod: {line: "POST @in@/pods?@as@", body: {metadata!: {name!: "@name@"}, spec!: *pod}}
  create another charged pod: {line: "POST @in@/pods?@as@", body: {metadata!: {name!: a}, spec!: *pod}}
  give a pod a deadline: {line: "PATCH @in@/pods/a?@as@", headers: "@merge@", body: {spec!: {activeDeadlineSeconds!: 5}}}
  resize a pod:
    line: PATCH @in@/pods/a/resize?@as@
    headers: "Content-Type: application/strategic-merge-patch+json"
    body: {spec!: {containers!: [{name!: c, resources!: {requests!: {cpu!: "@cpu@"}}}]}}
  create a charged claim:
    line: POST @in@/persistentvolumeclaims?@as@
    body: {metadata!: {name!: "@quota@"}, spec!: {accessModes!: [ReadWriteOnce], resources!: *storage, storageClassName!: "@namespace@", volumeAttributesClassName: {any: [x, y]}}}
  bind a charged claim:
    line: PATCH @in@/persistentvolumeclaims/a/status?fieldManager=one
    headers: "@merge@"
    body: {status!: {phase!: Bound, allocatedResources: {storage!: "@size@"}, currentVolumeAttributesClassName: x}}
  change a charged claim:
    line: PATCH @in@/persistentvolumeclaims/a?@as@
    headers: "@merge@"
    body: {spec!: {resources: *storage, volumeAttributesClassName: {any: [x, y]}}}
  apply a charged Service:
    line: PATCH @in@/services/a?@as@
    headers: "Content-Type: application/apply-patch+yaml"
    body: {apiVersion!: v1, kind!: Service, metadata!: {name!: a}, spec!: {any: [*service, {<<: *service, type!: LoadBalancer, allocateLoadBalancerNodePorts!: false}]}}
