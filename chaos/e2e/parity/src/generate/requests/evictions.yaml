# A pod changes its phase, and is evicted or deleted with several grace periods, under two disruption budgets.
name: Evictions

words:
  in: ["/api/v1/namespaces/@namespace@"]
  budgets: ["/apis/policy/v1/namespaces/@namespace@/poddisruptionbudgets"]
  budget: [a, a, b]
  merge: ["Content-Type: application/merge-patch+json"]
  dry: ["", "", "", "?dryRun=All"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &count {any: [0, 1, 1, 2]}
  - &pod
    apiVersion!: v1
    kind!: Pod
    metadata!: {<<: *a, labels!: {any: [{k!: x}, {k!: x}, {k!: x}, {}]}, finalizers: [example.com/p]}
    spec!:
      serviceAccountName!: a
      automountServiceAccountToken!: false
      containers!: [{name!: c, image!: i}]
      nodeName!: {any: [x, x, x, null]}
      terminationGracePeriodSeconds: {any: [0, 600]}
  - &budget {apiVersion!: policy/v1, kind!: PodDisruptionBudget}
  - &policy {minAvailable!: 1, unhealthyPodEvictionPolicy: {any: [AlwaysAllow, IfHealthyBudget]}}
  - &options
    gracePeriodSeconds: {any: [-1, 0, 300, 900]}
    propagationPolicy: {any: [Background, Background, Foreground]}
    preconditions: {any: [null, null, null, {uid!: "${pods}"}, {uid!: x}]}
    dryRun: {any: [null, null, [All]]}
  - &evict {line: "POST @in@/pods/a/eviction@dry@", body: {apiVersion!: policy/v1, kind!: Eviction, metadata!: {name!: a}, deleteOptions: *options}}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [pods, *pod]
  - [poddisruptionbudgets, {<<: *budget, metadata!: *a, spec!: {<<: *policy, selector!: {matchLabels: {k!: x}}}}]
  - - poddisruptionbudgets
    - {<<: *budget, metadata!: {<<: *a, name!: b}, spec!: {<<: *policy, selector: {matchLabels!: {k!: {any: [x, y, y, y]}}}}}

requests:
  create the guarded pod: {line: "POST @in@/pods?fieldManager=one", body: *pod}
  report on the guarded pod:
    line: PATCH @in@/pods/a/status?fieldManager=one
    headers: "@merge@"
    body: {status!: {phase!: {any: [Running, Running, Running, Running, Succeeded, Unknown]}, conditions: [{type!: Ready, status!: {any: ["True", "True", "False"]}}]}}
  report on a budget:
    line: PATCH @budgets@/@budget@/status?fieldManager=one
    headers: "@merge@"
    body:
      status!:
        observedGeneration!: {any: [1, 1, 1, 0]}
        disruptionsAllowed!: *count
        currentHealthy!: *count
        desiredHealthy!: *count
        conditions: [{type!: DisruptionAllowed, status!: {any: ["True", "False"]}, reason!: {any: [SyncFailed, InsufficientPods]}, message!: m, lastTransitionTime!: "2001-01-01T00:00:00Z"}]
  evict the guarded pod: *evict
  evict the guarded pod again: *evict
  delete the guarded pod: {line: "DELETE @in@/pods/a", body: *options}
  read the guarded pod: {line: "GET @in@/pods/a"}
  read the budgets: {line: "GET @budgets@"}
