# The groups apps, batch and autoscaling.
deployments.v1.apps:
  a:
  - &collisions {by: [status], old: {/status/collisionCount: 2}, each: {/status/collisionCount: [1, 3, null]}}
  - each: {/spec/strategy: [{type: x}], /spec/strategy/rollingUpdate/maxUnavailable: ["100%", "99999999999999999999%"], /spec/strategy/rollingUpdate/maxSurge: ["200%"]}
  - &template {each: {/spec/template/spec/restartPolicy: [Never], /spec/template/spec/activeDeadlineSeconds: [1]}}

replicasets.v1.apps:
  a: [*template]

replicationcontrollers.v1:
  a: [*template]

statefulsets.v1.apps:
  a:
  - *collisions
  - *template
  - each: {/metadata/name: [<a*63>, <a*64>, a.b], /spec/updateStrategy: [{type: OnDelete, rollingUpdate: {}}, {type: Recreate}]}
  - with: {/spec/volumeClaimTemplates: {times: 2, item: {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}
  - with: {/spec/template/spec/containers/0/volumeMounts: null, /spec/template/spec/containers/0/volumeDevices: [{name: data, devicePath: /d}]}

controllerrevisions.v1.apps:
  a: [{each: {/data: [[], text]}}]

daemonsets.v1.apps:
  a: [*collisions, *template]

jobs.v1.batch:
  a:
  - under: /spec
    each:
      template/spec/restartPolicy: [OnFailure, Always, x]
      podFailurePolicy/rules/0/onExitCodes/values: [[2, 1]]
      podFailurePolicy/rules/0: [{action: Ignore, onPodConditions: [{type: A}]}]
      managedBy: [a.b/<a*59>, a.b/<a*60>]
  c:
  - by: [update]
    old: {/spec/suspend: true}
    under: /spec/template
    each: &suspended
      metadata/annotations: [{a: b}]
      spec/nodeSelector: [{a: b}]
      spec/affinity: [{nodeAffinity: {}}, {podAffinity: {}}]
      spec/containers/0/resources: [{limits: {cpu: "1"}}]
      spec/containers/0/image: [other]
      spec/securityContext/seLinuxOptions: [{}]
  - by: [update]
    old: {/spec/suspend: true, /status: {startTime: &early "2010-01-01T00:00:00Z", conditions: [{type: Suspended, status: "True"}]}}
    under: /spec/template
    each: *suspended
  - {by: [update], old: {/spec/suspend: true, /status: {startTime: *early, active: 1}}, under: /spec/template, each: *suspended}
  - by: [status]
    under: /status
    with: {startTime: *early, completionTime: &late "2010-01-02T00:00:00Z", conditions: [&met {type: SuccessCriteriaMet, status: "True"}, &complete {type: Complete, status: "True"}]}
    each:
      startTime: [null, "2010-01-03T00:00:00Z"]
      completionTime: [*late, null]
      active: [1]
      terminating: [1]
      uncountedTerminatedPods: [{failed: [a]}]
      conditions: [[*complete], [*met, *complete, &target {type: FailureTarget, status: "True"}, &failed {type: Failed, status: "True"}], [*failed]]
  - by: [status]
    under: /status
    old: {startTime: *early, completionTime: *late, succeeded: 1, failed: 1, conditions: [*met, *complete]}
    each: {completionTime: ["2010-01-03T00:00:00Z"], startTime: [*late], succeeded: [0], failed: [0], conditions: [[*met], [*complete]]}
  - by: [status]
    under: /status
    old: {startTime: *early, completionTime: *late, conditions: [*complete]}
    each: {conditions: [[*met, *complete]], succeeded: [1]}
  b:
  - under: /spec
    with: {completions: 100001}
    each: {maxFailedIndexes: [null, 10000, 10001, 100001], parallelism: [10000, 10001, 100001]}
  - under: /spec
    with: {completions: 10}
    each: {/metadata/name: [<a*61>, <a*62>], successPolicy/rules/0: [{}], successPolicy/rules/0/succeededIndexes: ["<0*65536>", "<0*65537>", "", "+1", "1,1", "1-1", "1-2-3"]}
  - by: [update]
    with: {/spec/completions: 4}
    each: {/spec/parallelism: [4, 3]}
  - by: [status]
    under: /status
    with: {completedIndexes: 0-1}
    each: {failedIndexes: ["2", 1-2, "3"]}
  - {by: [status], with: {/status: {startTime: *early, completionTime: *late, conditions: [*complete]}}}
  - {by: [status], old: {/status/completedIndexes: 0-5}, with: {/status/active: 1}}

cronjobs.v1.batch:
  a:
  - by: [create, update]
    under: /spec
    each:
      schedule: ["TZ=UTC * * * * *", "@hourly", "@every 1h", "* * * * * *"]
      timeZone: [Local, UTC, europe/berlin, ../a, Etc/GMT+1]
  - {by: [update], old: {/spec/schedule: "TZ=UTC * * * * *", /spec/timeZone: null}, each: {/spec/schedule: ["TZ=UTC 1 * * * *"], /spec/timeZone: [UTC]}}

horizontalpodautoscalers.v2.autoscaling:
  b:
  - each:
      /spec/scaleTargetRef: [{apiVersion: v1, kind: ReplicationController, name: a}, {apiVersion: a/b/c, kind: A, name: a}]
      /spec/metrics:
      - [{type: Object, object: {metric: {name: a}, describedObject: {apiVersion: a/b/c, kind: A, name: a}, target: {type: Value, value: "1"}}}]
      - [{type: External, external: {metric: {name: a}, target: {type: Value, value: "1", averageValue: "1"}}}]
      - [{type: ContainerResource, containerResource: {name: cpu, container: c, target: {type: Utilization, averageUtilization: 1, averageValue: "1"}}}]
