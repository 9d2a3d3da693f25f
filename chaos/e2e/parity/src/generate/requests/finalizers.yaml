# A pod, a claim and a Service are deleted and lose their finalizers, under rules that came after them.
name: Finalizers

words:
  in: ["/api/v1/namespaces/@namespace@"]
  object: ["@in@/pods/a", "@in@/persistentvolumeclaims/a", "@in@/services/a"]
  needed:
    - "@in@/serviceaccounts/a"
    - "/apis/scheduling.k8s.io/v1/priorityclasses/@namespace@"
    - "/apis/node.k8s.io/v1/runtimeclasses/@namespace@"
    - "/apis/storage.k8s.io/v1/storageclasses/@namespace@"
  merge: ["Content-Type: application/merge-patch+json"]
  apply: ["Content-Type: application/apply-patch+yaml"]
  # kube-apiserver's admission reads these rules from caches.
  pause: ["Pause: 300ms"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &kept {<<: *a, finalizers!: [example.com/p, example.com/q]}
  - &class {name!: "@namespace@"}
  - &amounts {cpu!: "1", memory!: 1Gi}
  - &limit
    any:
      - {type!: PersistentVolumeClaim, max!: {storage!: 1Gi}}
      - {type!: PersistentVolumeClaim, min!: {storage!: 9Gi}}
      - {type!: {any: [Container, Pod]}, max!: {cpu!: 100m}}
  - &none {pods!: "0", requests.cpu!: "0", requests.storage!: "0", services.nodeports!: "0"}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [priorityclasses, {apiVersion!: scheduling.k8s.io/v1, kind!: PriorityClass, metadata!: *class, value!: 1}]
  - [runtimeclasses, {apiVersion!: node.k8s.io/v1, kind!: RuntimeClass, metadata!: *class, handler!: x}]
  - [storageclasses, {apiVersion!: storage.k8s.io/v1, kind!: StorageClass, metadata!: *class, provisioner!: x, allowVolumeExpansion!: true}]
  - [resourcequotas, {apiVersion!: v1, kind!: ResourceQuota, metadata!: *a}]
  - [services, {apiVersion!: v1, kind!: Service, metadata!: *kept, spec!: {type!: NodePort, ports!: [{port!: 80}]}}]
  - - persistentvolumeclaims
    - apiVersion!: v1
      kind!: PersistentVolumeClaim
      metadata!: *kept
      spec!: {accessModes!: [ReadWriteOnce], resources!: {requests!: {storage!: 5Gi}}, storageClassName!: "@namespace@"}
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: *kept
      spec!:
        serviceAccountName!: a
        automountServiceAccountToken!: false
        priorityClassName: "@namespace@"
        runtimeClassName: "@namespace@"
        nodeName: n
        containers!: [{name!: c, image!: i, resources: {requests!: *amounts}}]

requests:
  add a LimitRange:
    line: PATCH @in@/limitranges/a?fieldManager=one
    headers: "@apply@\n@pause@"
    body: {apiVersion!: v1, kind!: LimitRange, metadata!: *a, spec!: {limits!: [*limit]}}
  exhaust a quota: {line: "PATCH @in@/resourcequotas/a/status?fieldManager=one", headers: "@merge@\n@pause@", body: {status!: {hard!: *none, used!: *none}}}
  enforce Pod Security: {line: "PATCH @in@?fieldManager=one", headers: "@merge@\n@pause@", body: {metadata!: {labels!: {pod-security.kubernetes.io/enforce!: restricted}}}}
  delete what an object needs: {line: "DELETE @needed@", headers: "@pause@"}
  delete an object: {line: "DELETE @object@", body: {gracePeriodSeconds: {any: [0, 5]}, propagationPolicy: {any: [Background, Foreground, Orphan]}}}
  delete the claim: {line: "DELETE @in@/persistentvolumeclaims/a"}
  change the finalizers: {line: "PATCH @object@?fieldManager=one", headers: "@merge@", body: {metadata!: {finalizers!: {any: [null, [example.com/p]]}}}}
  change a label: {line: "PATCH @object@?fieldManager=one", headers: "@merge@", body: {metadata!: {labels!: {k!: {any: [x, y]}}}}}
  report a status: {line: "PATCH @object@/status?fieldManager=one", headers: "@merge@", body: {status!: {conditions!: [{type!: X, status!: "True", reason!: R, lastTransitionTime!: "2001-01-01T00:00:00Z"}]}}}
  read an object: {line: "GET @object@"}
