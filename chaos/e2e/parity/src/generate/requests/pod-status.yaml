# A node reports on a pod's containers and addresses, as `kubectl get pods` then shows.
name: PodStatus

words:
  pod: ["/api/v1/namespaces/@namespace@/pods/a"]
  merge: ["Content-Type: application/merge-patch+json"]
  table: ["Accept: application/json;as=Table;g=meta.k8s.io;v=v1"]
  time: ["2001-01-01T00:00:00Z", "2011-01-01T00:00:00Z"]
  address: [192.0.2.1, 192.0.2.1, 192.0.2.2, "2001:db8::1"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &bool {any: [true, true, false]}
  - &ended {exitCode!: {any: [0, 0, 1]}, signal: 9, reason: {any: [Completed, Completed, Error]}, finishedAt!: "@time@"}
  - &state
    any:
      - {running!: {startedAt!: "@time@"}}
      - {running!: {startedAt!: "@time@"}}
      - {waiting!: {reason: {any: [PodInitializing, CrashLoopBackOff]}}}
      - {terminated!: *ended}
      - {terminated!: {exitCode!: 0, reason!: Completed}}
      - {terminated!: {exitCode!: 1, reason: Error}}
  - &one {image!: i, imageID!: "", ready!: *bool, started: *bool, restartCount!: {any: [0, 0, 1, 2]}, state!: *state, lastState: {terminated!: *ended}}
  - &truth {any: ["True", "True", "False"]}
  - &conditions
    - {type!: Ready, status!: *truth}
    - {type!: Initialized, status!: *truth}
    - {type!: example.com/gate, status!: *truth}
    - {type!: PodScheduled, status!: *truth, reason: {any: [Unschedulable, Unschedulable, SchedulingGated]}}
  - &init {image!: i, restartPolicy: Always}
  - &report {line: "PATCH @pod@/status?fieldManager=one", headers: "@merge@"}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: {<<: *a, finalizers!: [example.com/p]}
      spec!:
        serviceAccountName!: a
        automountServiceAccountToken!: false
        nodeName: x
        readinessGates: [{conditionType!: example.com/gate}, {conditionType!: example.com/other}]
        containers!: {all: [{name!: c, image!: i}, {name!: d, image!: i}]}
        initContainers: {all: [{<<: *init, name!: e}, {<<: *init, name!: f}]}

requests:
  report on the containers:
    line: PATCH @pod@/status?fieldManager=one&includeObject=None
    headers: "@merge@\n@table@"
    body: {status!: {containerStatuses!: {all: [{<<: *one, name!: c}, {<<: *one, name!: d}]}, conditions: *conditions}}
  report on the init containers:
    line: PATCH @pod@/status?fieldManager=one&includeObject=None
    headers: "@merge@\n@table@"
    body: {status!: {initContainerStatuses!: {any: [null, {all: [{<<: *one, name!: e}, {<<: *one, name!: f}]}]}, conditions: *conditions}}
  report the phase:
    <<: *report
    body: {status!: {phase!: {any: [Pending, Running, Running, Succeeded, Failed, null]}, reason!: {any: [null, null, Evicted, NodeLost]}, qosClass: {any: [null, BestEffort, Burstable]}}}
  report the addresses:
    <<: *report
    body: {status!: {any: [{podIP: "@address@", podIPs: [{ip!: "@address@"}, {ip!: "@address@"}]}, {hostIP: "@address@", hostIPs: [{ip!: "@address@"}, {ip!: "@address@"}]}, {podIP!: null}, {podIPs!: null}]}}
  delete the reported pod: {line: "DELETE @pod@", body: {gracePeriodSeconds!: 900, dryRun!: {any: [[All], [All], null]}}}
  show the reported pod: {line: "GET @pod@?includeObject=None", headers: "@table@"}
