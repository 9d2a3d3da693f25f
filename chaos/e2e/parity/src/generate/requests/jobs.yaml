# A Job's own controller reports progress and outcomes, while its user suspends, scales and edits it.
name: Jobs

words:
  job: ["/apis/batch/v1/namespaces/@namespace@/jobs/a"]
  as: ["fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  strategic: ["Content-Type: application/strategic-merge-patch+json"]
  time: ["2001-01-01T00:00:00Z", "2002-01-01T00:00:00Z", "2002-01-01T00:00:00Z", "2003-01-01T00:00:00Z"]
  indexes: ["0", "1", "0-1", "0,2", "1-2", "0-3", "2,1", "0-0", "0,1", "", "x", "0-1,1", "1-", "+1", "0,,1"]

parts:
  - &count {any: [0, 1, 2, 3]}
  - &template
    spec!: {restartPolicy!: Never, containers!: [{name!: c, image!: i}], initContainers: [{name!: d, image!: i}]}
  - &plain {template!: *template, suspend: {any: [true, true, false]}, managedBy: example.com/x, completions: 3, parallelism: {any: [2, 3]}}
  - &indexed {<<: *plain, completionMode!: Indexed, completions!: 3, successPolicy: {rules!: [{succeededIndexes!: "0-2"}]}}
  - &true {status!: "True"}
  - &target {<<: *true, type!: FailureTarget}
  - &met {<<: *true, type!: SuccessCriteriaMet}
  - &condition {type!: {any: [Complete, Failed, FailureTarget, SuccessCriteriaMet, Suspended, Suspended]}, status!: {any: ["True", "True", "False"]}}
  - &ended {startTime!: "@time@", active!: 0, terminating!: 0, ready!: 0, uncountedTerminatedPods!: null}
  - &report {line: "PATCH @job@/status?@as@", headers: "@strategic@"}

needs:
  - - jobs
    - apiVersion!: batch/v1
      kind!: Job
      metadata!: {name!: a, namespace!: "@namespace@"}
      spec!: {any: [*plain, *indexed, {<<: *indexed, backoffLimitPerIndex!: 1, maxFailedIndexes: 2}]}

requests:
  report a count:
    <<: *report
    body: {status!: {any: [{active!: *count, ready: *count}, {ready!: *count}, {succeeded!: *count}, {failed!: *count}, {terminating!: *count}]}}
  report indexes:
    <<: *report
    body: {status!: {any: [{completedIndexes!: "@indexes@"}, {failedIndexes!: "@indexes@"}, {failedIndexes!: null}]}}
  report a detail:
    <<: *report
    body:
      status!:
        any:
          - {startTime!: {any: ["@time@", "@time@", null]}}
          - {completionTime!: {any: ["@time@", null]}}
          - {uncountedTerminatedPods!: {succeeded: [x, y], failed: [y, z]}}
  report a condition: {<<: *report, body: {status!: {conditions!: [*condition], startTime: "@time@"}}}
  report an outcome:
    line: PATCH @job@/status?@as@
    headers: "@merge@"
    body:
      status!:
        any:
          - {<<: *ended, conditions!: {all: [*target, {<<: *true, type!: Failed}]}}
          - {<<: *ended, conditions!: {all: [*met, {<<: *true, type!: Complete}]}, completionTime!: "@time@"}
          - {conditions!: [{<<: *true, type!: Suspended}], active: 0, startTime: null}
          - {conditions!: null}
  scale or suspend the Job:
    line: PATCH @job@?@as@
    headers: "@merge@"
    body: {spec!: {any: [{suspend!: true}, {suspend!: false}, {completions!: *count, parallelism: *count}, {completions!: 2, parallelism!: 2}, {completions!: 4, parallelism!: 4}]}}
  edit the Job's pods:
    line: PATCH @job@?@as@
    headers: "@strategic@"
    body:
      spec!:
        suspend: {any: [true, false]}
        template!:
          any:
            - {metadata!: {labels: {k!: x}, annotations: {k!: x}}}
            - {spec!: {nodeSelector: {k!: x}, tolerations: [{operator!: Exists}], schedulingGates: [{name!: g}]}}
            - {spec!: {affinity!: {nodeAffinity: {}, podAffinity: {}}}}
            - {spec!: {containers!: [{name!: c, resources!: {limits!: {cpu!: {any: ["1", "2"]}}}, image: {any: [i, i, j]}}]}}
            - {spec!: {initContainers!: [{name!: d, image!: i, resources!: {requests!: {memory!: 1Gi}}}]}}
            - {spec!: {resources!: {limits!: {cpu!: "4"}}}}
  show the Job: {line: "GET @job@?includeObject=None", headers: "Accept: application/json;as=Table;g=meta.k8s.io;v=v1"}
