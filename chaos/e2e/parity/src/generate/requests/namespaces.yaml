# A namespace is deleted, finalized and created again while its objects are written. No controller empties it.
name: Namespaces

words:
  it: ["/api/v1/namespaces/@namespace@"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  # kube-apiserver's admission reads namespaces from a cache.
  pause: ["Pause: 300ms"]
  name: [a, b]

parts:
  - &finalizers {any: [null, [kubernetes, example.com/p], [example.com/p]]}
  - &metadata {name!: "@namespace@", labels: {kubernetes.io/metadata.name!: x}, finalizers: [example.com/p]}
  - &namespace {apiVersion!: v1, kind!: Namespace, metadata!: *metadata, spec: {finalizers!: *finalizers}, status: {phase!: {any: [Active, Terminating]}}}
  - &a {name!: a, namespace!: "@namespace@", finalizers: [example.com/p]}
  - &map {apiVersion!: v1, kind!: ConfigMap, metadata!: {name!: b}, data: {k!: {any: [x, y]}}}
  - &pod {serviceAccountName!: a, automountServiceAccountToken!: false, containers!: [{name!: c, image!: i}]}

needs:
  - [configmaps, {<<: *map, metadata!: *a}]
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [pods, {apiVersion!: v1, kind!: Pod, metadata!: *a, spec!: *pod}]

requests:
  delete the namespace: {line: "DELETE @it@", headers: "@pause@", body: {dryRun: {any: [null, null, [All]]}}}
  delete the namespace again: {line: "DELETE @it@", headers: "@pause@"}
  finalize the namespace: {line: "PUT @it@/finalize?@as@", headers: "@pause@", body: *namespace}
  replace the namespace: {line: "PUT @it@?@as@", headers: "@pause@", body: *namespace}
  report on the namespace: {line: "PUT @it@/status?@as@", headers: "@pause@", body: *namespace}
  create the namespace: {line: "POST /api/v1/namespaces?@as@", headers: "@pause@", body: *namespace}
  create in the namespace: {line: "POST @it@/configmaps?@as@", body: *map}
  apply in the namespace: {line: "PATCH @it@/configmaps/b?@as@", headers: "Content-Type: application/apply-patch+yaml", body: *map}
  patch in the namespace: {line: "PATCH @it@/configmaps/@name@?@as@", headers: "@merge@", body: {metadata: {finalizers!: null}, data: {k!: z}}}
  delete in the namespace: {line: "DELETE @it@/configmaps/@name@"}
  empty the namespace: {line: "DELETE @it@/configmaps?dryRun=All"}
  request a token in the namespace: {line: "POST @it@/serviceaccounts/a/token", body: {spec!: {audiences!: [x]}}}
  evict in the namespace: {line: "POST @it@/pods/a/eviction?dryRun=All", body: {apiVersion!: policy/v1, kind!: Eviction, metadata!: {name!: a}}}
  bind in the namespace: {line: "POST @it@/pods/a/binding?dryRun=All", body: {metadata!: {name!: a}, target!: {name!: x}}}
  review in the namespace:
    line: POST /apis/authorization.k8s.io/v1/namespaces/@namespace@/localsubjectaccessreviews
    body: {spec!: {user!: u, resourceAttributes!: {namespace!: "@namespace@", verb!: get, resource!: pods}}}
