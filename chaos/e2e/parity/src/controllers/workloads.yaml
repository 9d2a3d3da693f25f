# The workloads that programs create, and what may happen to each. ../generate/template.rs explains `any`, `all` and `!`,
# and program.rs the steps.

parts:
  - &name {name!: w}
  - &pick {any: [0, 1, 2, 3]}
  - &count {any: [0, 1, 2, 3, 4]}
  - &several {any: [1, 2, 3, 4]}
  - &selector {matchLabels!: {app!: w}}
  - &labels {labels!: {app!: w}}
  - &pod {automountServiceAccountToken!: false, containers!: {all: [{name!: c, image!: "i:1"}]}}
  - &template {metadata!: *labels, spec!: *pod}
  - &history {any: [0, 1]}
  - &warm-up 500

  # Moves
  - &new-image
    patch!: {spec!: {template!: {spec!: {containers!: {all: [{name!: c, image!: {any: ["i:1", "i:2", "i:3"]}}]}}}}}
  - &scale {patch!: {spec!: {replicas!: *count}}}
  - &annotate {patch!: {metadata!: {annotations!: {any: [{note!: x}, {note!: null}, {kubernetes.io/change-cause!: y}]}}}}
  - &health {pod!: {pick!: *pick, event!: {is!: {any: [ready, warming, unready, unready, spared]}}}}
  - &finish {pod!: {pick!: *pick, event!: {is!: {any: [{exited!: 0}, {exited!: 1}, evicted]}}}}
  - &loss {pod!: {pick!: *pick, event!: {any: [deleted, deleted, vanishes]}}}
  - &drain {pod!: {pick!: *pick, event!: drained}}
  - &stray {pod!: {pick!: *pick, event!: {any: [relabeled, copied]}}}
  # Admission refuses all later pods.
  - &refuse
    create!:
      apiVersion!: v1
      kind!: LimitRange
      metadata!: *name
      spec!: {limits!: {all: [{type!: Pod, min!: {cpu!: 1m}}]}}
  - &delete {delete!: {any: [Orphan, Orphan, Foreground, Background]}}
  - &budget
    create!:
      apiVersion!: policy/v1
      kind!: PodDisruptionBudget
      metadata!: *name
      spec!:
        any:
          - {selector!: *selector, minAvailable!: {any: [1, 2, 50%]}}
          - {selector!: *selector, maxUnavailable!: {any: [0, 1, 50%]}}

  # Jobs
  - &job-template {metadata!: *labels, spec!: {<<: *pod, restartPolicy!: Never}}
  - &job
    manualSelector!: true
    selector!: *selector
    template!: *job-template
    parallelism!: *several
    suspend: {any: [false, false, true]}
  - &fail-job {action!: FailJob, onExitCodes!: {operator!: In, values!: [42], containerName: c}}
  - &ignore {action!: Ignore, onPodConditions!: [{type!: DisruptionTarget}]}
  - &ignore-others {action!: Ignore, onExitCodes!: {operator!: NotIn, values!: [1]}}
  - &fail-index {action!: FailIndex, onExitCodes!: {operator!: In, values!: [3]}}
  - &replacement {any: [Failed, TerminatingOrFailed]}
  - &success {rules!: [{succeededIndexes!: "0"}, {succeededCount!: 2}, {succeededIndexes!: "1-2", succeededCount!: 1}]}
  - &indexed {<<: *job, completionMode!: Indexed, completions!: {any: [3, 4]}, successPolicy: *success}
  - &per-index {<<: *indexed, backoffLimitPerIndex!: {any: [0, 1, 2]}, maxFailedIndexes: {any: [0, 1]}}
  - &job-name {name!: {any: [w, w, a-job-whose-name-is-so-long-that-its-pods-names-must-be-cut]}}
  - &exit {pod!: {pick!: *pick, event!: {is!: {any: [{exited!: 0}, {exited!: 0}, {exited!: 1}, {exited!: 3}, {exited!: 42}, evicted]}}}}
  - &suspend {patch!: {spec!: {suspend!: {any: [true, false, false]}}}}
  - &parallelism {patch!: {spec!: {parallelism!: *count}}}
  - &resize {patch!: {spec!: {any: [{parallelism!: 3, completions!: 3}, {parallelism!: 5, completions!: 5}]}}}
  - &job-moves [start, start, stop, stop, *exit, *exit, *exit, *exit, *loss, *loss, *suspend, *parallelism, *stray]
  - &index-moves [start, start, stop, stop, *exit, *exit, *exit, *exit, *loss, *loss, *suspend, *parallelism, *stray, *resize]
  - &backoff-moves [start, stop, *exit, *exit, *exit, *loss, *suspend, *parallelism]

  # DaemonSets
  - &daemon {<<: *pod, nodeSelector!: {program!: "@namespace@"}}
  - &daemon-set
    selector!: *selector
    template!: {metadata!: *labels, spec!: *daemon}
    minReadySeconds: *warm-up
    revisionHistoryLimit: *history
  - &tolerate
    patch!: {spec!: {template!: {spec!: {tolerations!: {any: [null, {all: [{key!: t, operator!: Exists}]}]}}}}}
  - &taint
    node!:
      pick!: *pick
      patch!: {spec!: {taints!: {any: [null, {all: [{key!: t, effect!: {any: [NoSchedule, NoSchedule, NoExecute]}}]}]}}}

  # CronJobs. Each run is due in a later minute of the last New Year's Day.
  - &run {spec!: {backoffLimit!: 0, template!: *job-template}}
  - &resume {patch!: {spec!: {suspend!: false}}}
  - &missed {patch!: {status!: {lastScheduleTime!: {any: ["1900-01-01T00:00:00Z", "2020-01-01T00:00:00Z"]}}}}
  - &next-run {patch!: {spec!: {suspend!: true, schedule!: {any: ["1 0 1 1 *", "2 0 1 1 *", "3 0 1 1 *"]}}}}

  # Services. A pod gets the address in its annotation `ip`.
  - &either {any: [true, false]}
  - &closeness {any: [PreferSameZone, PreferSameNode, null]}
  - &ports [{name!: a, port!: 80, targetPort: {any: [8080, web]}, appProtocol: http}, {name!: b, port!: 53, protocol: UDP, targetPort: web}]
  - &listener {name!: c, image!: i, ports: [{name!: web, containerPort!: {any: [81, 82]}, protocol: UDP}]}
  - &backend
    create!:
      kind!: Pod
      metadata!:
        any:
          - {<<: *labels, name!: a, annotations!: {ip!: 10.1.0.1}}
          - {<<: *labels, name!: b, annotations!: {ip!: 10.1.0.2}}
          - {<<: *labels, name!: c, annotations!: {ip!: {any: [10.1.0.1, 10.1.0.3, "fd00::3"]}}}
      spec!: {<<: *pod, containers!: [*listener], initContainers: [{<<: *listener, name!: s, restartPolicy: Always}], hostname: h, subdomain: w}
  - &addresses [{ip!: 10.1.0.1}, {ip!: 10.1.0.2, hostname!: h, nodeName!: n}, {ip!: "fd00::3"}]
  - &subset {addresses!: *addresses, notReadyAddresses: *addresses, ports!: [{name!: a, port!: 80}, {name!: b, port!: 53, protocol: UDP}]}
  - &subsets [*subset, {notReadyAddresses!: [{ip!: 10.1.0.4}], ports: [{port!: 81}]}]

  # Owners
  - &dependent {createOwned!: {kind!: Secret, metadata!: {name!: {any: [a, b, c]}, finalizers: [example.com/p]}}}
  - &own {own!: {owner!: *pick, dependent!: *pick, blocks!: {any: [true, true, false]}}}

  # Volumes. Their sizes differ, because Kubernetes picks among equal ones at random.
  - &storage
    storageClassName!: "@namespace@"
    accessModes!: {any: [[ReadWriteOnce], [ReadWriteOnce], [ReadWriteOnce, ReadOnlyMany]]}
    volumeMode: {any: [Filesystem, Filesystem, Block]}
  - &claim
    <<: *storage
    resources!: {requests!: {storage!: {any: [1Mi, 1Mi, 2Mi]}}}
    selector: {matchLabels: {app!: w}}
    volumeName: {any: ["", "@namespace@-a"]}
  - &reservation {namespace!: "@namespace@", name!: {any: [w, w, other]}, uid!: null}
  - &source {<<: *storage, csi!: {driver!: d, volumeHandle!: h}, claimRef: {any: [null, *reservation]}, persistentVolumeReclaimPolicy: Delete}
  - &volume
    create!:
      any:
        - {kind!: PersistentVolume, metadata!: {name!: "@namespace@-a", labels: {app!: w}}, spec!: {<<: *source, capacity!: {storage!: 2Mi}}}
        - {kind!: PersistentVolume, metadata!: {name!: "@namespace@-b", labels: {app!: w}}, spec!: {<<: *source, capacity!: {storage!: 1Mi}}}
        - {kind!: PersistentVolume, metadata!: {name!: "@namespace@-c", labels: {app!: w}}, spec!: {<<: *source, capacity!: {storage!: 3Mi}}}

  # Quotas. Names are generated, because the charge for a creation that fails is released at different times.
  - &counts {pods!: "2", count/pods: "3", secrets: "1", count/secrets: "2", requests.storage: 2Mi, persistentvolumeclaims: "2"}
  - &amounts {pods: "2", cpu!: {any: ["1", "2"]}, limits.cpu: "3", requests.memory: 3Mi}
  - &needy {name!: c, image!: i, resources!: {limits!: {cpu!: {any: [500m, "1"]}, memory!: 1Mi}, requests: {cpu!: 100m}}}
  - &consumer
    create!:
      kind!: Pod
      metadata!: &counted {generateName!: x-}
      spec!: {<<: *pod, containers!: [*needy], initContainers: [{<<: *needy, name!: s, restartPolicy: Always}], activeDeadlineSeconds: 999}

  # People edit what a controller owns, and the fields that are rarely changed.
  - &unowned {metadata!: {ownerReferences!: null}}
  - &unlabeled {metadata!: {labels!: {app!: null}}}
  - &disown {change!: {kind!: Pod, pick!: *pick, patch!: *unowned}}
  - &cost {change!: {kind!: Pod, pick!: *pick, patch!: {metadata!: {annotations!: {controller.kubernetes.io/pod-deletion-cost!: {any: ["-1", "1"]}}}}}}
  - &restart {patch!: {spec!: {template!: {metadata!: {annotations!: {kubectl.kubernetes.io/restartedAt!: {any: [x, y, null]}}}}}}}
  - &forget {patch!: {spec!: {revisionHistoryLimit!: *history}}}
  - &revision {any: [{remove!: {kind!: ControllerRevision, pick!: *pick}}, {change!: {kind!: ControllerRevision, pick!: *pick, patch!: *unowned}}]}
  - &outdate {change!: {kind!: Pod, pick!: *pick, patch!: {metadata!: {labels!: {controller-revision-hash!: {any: [other, null]}, pod-template-generation!: null}}}}}
  - &rename {change!: {kind!: Pod, pick!: *pick, patch!: {metadata!: {labels!: {statefulset.kubernetes.io/pod-name!: {any: [x, null]}}}}}}
  - &small-claim {accessModes!: [ReadWriteOnce], storageClassName!: none, resources!: {requests!: {storage!: 1Mi}}}
  - &retention {whenDeleted!: {any: [Delete, Retain]}, whenScaled!: {any: [Delete, Retain]}}
  - &on-disk {nodeSelectorTerms!: [{matchExpressions!: [{key!: disk, operator!: {any: [Exists, DoesNotExist]}}]}]}
  - &limit
    any:
      - {minAvailable!: {any: [0, 1, 2, 50%]}, maxUnavailable!: null}
      - {minAvailable!: null, maxUnavailable!: {any: [0, 1, 50%, null]}}

workloads:
  - nodes: 1
    object:
      apiVersion!: apps/v1
      kind!: Deployment
      metadata!: *name
      spec!:
        selector!: *selector
        template!: *template
        replicas!: *several
        minReadySeconds: *warm-up
        revisionHistoryLimit: *history
        strategy:
          any:
            - {type!: Recreate}
            - {rollingUpdate!: {maxSurge!: {any: [1, 2, 50%]}, maxUnavailable!: {any: [0, 1, 50%]}}}
            - {rollingUpdate!: {maxSurge!: 0, maxUnavailable!: {any: [1, 2, 10%]}}}
    moves:
      - start
      - stop
      - [start, *new-image]
      - *new-image
      - *scale
      - *scale
      - *health
      - *finish
      - *loss
      - *annotate
      - [*budget, start, *drain, *drain]
      - {patch!: {spec!: {paused!: {any: [true, false]}}}}
      - [start, {any: [*new-image, *scale]}, *health, *scale]
      - {any: [*stray, *refuse, {remove!: {kind!: ReplicaSet, pick!: *pick}}, {patch!: {spec!: {minReadySeconds!: 0}}}]}
      - [*delete, recreate]

  - nodes: 1
    object:
      any:
        - {apiVersion!: apps/v1, kind!: ReplicaSet, metadata!: *name, spec!: {selector!: *selector, template!: *template, replicas!: *several, minReadySeconds: *warm-up}}
        - {apiVersion!: v1, kind!: ReplicationController, metadata!: *name, spec!: {template!: *template, replicas!: *several, minReadySeconds: *warm-up}}
    moves: [start, stop, *scale, *scale, *health, *health, *finish, *loss, *stray, {any: [*budget, *refuse]}, [start, *budget, *drain], [*delete, recreate]]

  - nodes: 1
    object:
      apiVersion!: apps/v1
      kind!: StatefulSet
      metadata!: *name
      spec!:
        selector!: *selector
        template!: *template
        serviceName!: s
        replicas!: {any: [1, 2, 3]}
        podManagementPolicy!: {any: [Parallel, Parallel, OrderedReady]}
        minReadySeconds: *warm-up
        revisionHistoryLimit: *history
        updateStrategy: {any: [{type!: OnDelete}, {rollingUpdate!: {partition: {any: [0, 1, 2]}, maxUnavailable: {any: [1, 2, 50%]}}}]}
        volumeClaimTemplates:
          - metadata!: {name!: data}
            spec!: *small-claim
        persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
    moves:
      - start
      - [start, start]
      - stop
      - [stop, start]
      - [start, *new-image]
      - *new-image
      - *scale
      - *health
      - *finish
      - *loss
      - {any: [*annotate, *budget, *refuse, *rename, {patch!: {spec!: {ordinals!: {start!: {any: [0, 1]}}}}}]}
      - {patch!: {spec!: {updateStrategy!: {type!: RollingUpdate, rollingUpdate!: {partition!: {any: [0, 1, 2]}}}}}}
      - [stop, {delete!: Orphan}, recreate]
      - [start, {any: [*scale, *scale, {delete!: {any: [Foreground, Background]}}]}]

  - nodes: 3
    object:
      apiVersion!: apps/v1
      kind!: DaemonSet
      metadata!: *name
      spec!:
        <<: *daemon-set
        updateStrategy:
          any:
            - {type!: OnDelete}
            - {rollingUpdate!: {maxUnavailable!: {any: [1, 2, 50%]}}}
            - {rollingUpdate!: {maxUnavailable!: 0, maxSurge!: {any: [1, 2, 50%]}}}
    moves: [start, stop, [stop, start], [start, *new-image], *new-image, *health, *health, *finish, *loss, *annotate, [*delete, recreate]]

  # Kubernetes picks among the nodes at random, so where taints or stray pods make them differ, a rollout takes all.
  - nodes: 3
    object:
      apiVersion!: apps/v1
      kind!: DaemonSet
      metadata!: *name
      spec!:
        <<: *daemon-set
        updateStrategy!: {rollingUpdate!: {any: [{maxUnavailable!: 3}, {maxUnavailable!: 0, maxSurge!: 3}]}}
    moves: [start, stop, [stop, start], [start, *taint], *taint, *tolerate, [start, *new-image], *health, *loss, *stray]

  - nodes: 1
    object:
      apiVersion!: batch/v1
      kind!: Job
      metadata!: *job-name
      spec!:
        any:
          - {<<: *job, completions: *several, backoffLimit: *pick, podReplacementPolicy: *replacement}
          - {<<: *job, completions: *several, backoffLimit: *pick, podFailurePolicy!: {rules!: [*fail-job, *ignore, *ignore-others]}}
    moves: *job-moves

  - nodes: 1
    object:
      apiVersion!: batch/v1
      kind!: Job
      metadata!: *job-name
      spec!:
        any:
          - {<<: *indexed, backoffLimit: *pick, podReplacementPolicy: *replacement}
          - {<<: *per-index, podReplacementPolicy: *replacement}
          - {<<: *per-index, podFailurePolicy!: {rules!: [*fail-job, *fail-index, *ignore, *ignore-others]}}
    moves: *index-moves

  - nodes: 1
    backsOff: true
    object:
      apiVersion!: batch/v1
      kind!: Job
      metadata!: *name
      spec!:
        any:
          - {<<: *job, completions!: 4, podFailurePolicy: {rules!: [*ignore]}}
          - {<<: *per-index, podFailurePolicy: {rules!: [*fail-index, *ignore]}}
    moves: *backoff-moves

  - nodes: 1
    object:
      apiVersion!: batch/v1
      kind!: Job
      metadata!: *name
      spec!:
        <<: *job
        template!: {metadata!: *labels, spec!: {<<: *pod, restartPolicy!: OnFailure}}
        completions: *several
        backoffLimit!: *pick
        ttlSecondsAfterFinished: 0
    moves:
      - start
      - stop
      - {pod!: {pick!: *pick, event!: {is!: {any: [restarted, restarted, {exited!: 0}]}}}}
      - {pod!: {pick!: *pick, event!: {is!: {any: [restarted, ready, {exited!: 0}]}}}}
      - *loss
      - *suspend
      - {any: [*parallelism, *refuse, {patch!: {spec!: {activeDeadlineSeconds!: 1}}}]}
      - [*delete, recreate]

  - nodes: 1
    object:
      apiVersion!: batch/v1
      kind!: CronJob
      metadata!: *name
      spec!:
        schedule!: "0 0 1 1 *"
        jobTemplate!: {metadata: {labels: {team: x}, annotations: {note: x}}, <<: *run}
        concurrencyPolicy!: {any: [Allow, Forbid, Replace]}
        successfulJobsHistoryLimit: *history
        failedJobsHistoryLimit: *history
    first: *missed
    moves:
      - [*next-run, *resume]
      - [*next-run, *resume]
      - {createOwned!: {apiVersion!: batch/v1, kind!: Job, metadata!: {name!: {any: [by-hand, again]}}, <<: *run}}
      - {pod!: {pick!: *pick, event!: {is!: {exited!: {any: [0, 0, 1]}}}}}
      - {pod!: {pick!: *pick, event!: {is!: {exited!: {any: [0, 0, 1]}}}}}
      - {any: [start, stop, {remove!: {kind!: Job, pick!: *pick}}]}

  - nodes: 1
    object:
      apiVersion!: v1
      kind!: Service
      metadata!: {name!: w, labels: {team: x}}
      spec!: {selector!: {app!: w}, clusterIP: None, ports!: *ports, publishNotReadyAddresses: true, trafficDistribution: *closeness}
    first: {node!: {pick!: 0, patch!: {metadata!: {labels!: {topology.kubernetes.io/zone: z}}}}}
    moves:
      - [*backend, start]
      - [*backend, *backend, start]
      - stop
      - *health
      - *finish
      - *loss
      - {pod!: {pick!: *pick, event!: relabeled}}
      - {patch!: {spec!: {any: [{ports!: *ports}, {publishNotReadyAddresses!: *either}, {trafficDistribution!: *closeness}]}}}
      - {patch!: {metadata!: {labels!: {team!: {any: [y, null]}}}}}
      - {patch!: {spec!: {selector!: {any: [null, {app!: w}, {app!: other}]}}}}
      - {remove!: {kind!: {any: [Endpoints, EndpointSlice]}, pick!: *pick}}
      - [{delete!: {any: [Background, Foreground]}}, recreate]

  # The Endpoints of a Service without a selector are mirrored.
  - nodes: 0
    object: {apiVersion!: v1, kind!: Service, metadata!: *name, spec!: {clusterIP: None, ports!: *ports}}
    first: &manual {create!: {kind!: Endpoints, metadata!: *name, subsets: *subsets}}
    moves:
      - {change!: {kind!: Endpoints, pick!: 0, patch!: {subsets!: *subsets}}}
      - {change!: {kind!: Endpoints, pick!: 0, patch!: {subsets!: {any: [*subsets, null]}}}}
      - {change!: {kind!: Endpoints, pick!: 0, patch!: {metadata!: {labels: {team!: {any: [x, null]}}, annotations: {note!: {any: [x, null]}}}}}}
      - {change!: {kind!: Endpoints, pick!: 0, patch!: {metadata!: {labels!: {endpointslice.kubernetes.io/skip-mirror!: {any: ["true", "false", null]}}}}}}
      - [{remove!: {kind!: {any: [Endpoints, EndpointSlice]}, pick!: *pick}}, *manual]
      - [{delete!: Background}, recreate, *manual]

  # The garbage collector, on Secrets that own one another.
  - nodes: 0
    object: {apiVersion!: v1, kind!: Secret, metadata!: {name!: w, finalizers: [example.com/p]}}
    moves:
      - [*dependent, *dependent, *own]
      - [*dependent, *own, *own]
      - {change!: {kind!: Secret, pick!: *pick, patch!: {metadata!: {any: [{ownerReferences!: null}, {finalizers!: null}]}}}}
      - {remove!: {kind!: Secret, pick!: *pick}}
      - [{delete!: {any: [Orphan, Foreground, Foreground, Background]}}, recreate]

  - nodes: 1
    object: {apiVersion!: v1, kind!: PersistentVolumeClaim, metadata!: *name, spec!: *claim}
    moves:
      - *volume
      - *volume
      - [{delete!: Background}, *volume, *volume, recreate]
      - [{delete!: Background}, recreate]
      - {remove!: {kind!: PersistentVolume, pick!: *pick}}
      - {change!: {kind!: PersistentVolume, pick!: *pick, patch!: {spec!: {claimRef!: {any: [null, null, {<<: *reservation, name!: other}]}}}}}
      - change!:
          kind!: PersistentVolume
          pick!: *pick
          patch!:
            metadata!: {annotations!: {pv.kubernetes.io/bound-by-controller: "yes", pv.kubernetes.io/provisioned-by: d}}
            spec!: {claimRef!: {<<: *reservation, name!: w, uid!: w}}
      - [{create!: {kind!: Pod, metadata!: *name, spec!: {<<: *pod, volumes!: [{name!: v, persistentVolumeClaim!: {claimName!: w}}]}}}, start]
      - [{any: [*finish, *loss]}, stop]

  - nodes: 1
    object:
      apiVersion!: v1
      kind!: ResourceQuota
      metadata!: *name
      spec!:
        any:
          - {hard!: *counts}
          - {hard!: *amounts}
          - {hard!: *amounts, scopes!: [{any: [Terminating, NotTerminating]}, NotBestEffort]}
    moves:
      - [*consumer, start]
      - [*consumer, *consumer]
      - {create!: {kind!: Secret, metadata!: *counted}}
      - {create!: {kind!: PersistentVolumeClaim, metadata!: *counted, spec!: {<<: *storage, resources!: {requests!: {storage!: 1Mi}}}}}
      - {remove!: {kind!: {any: [Secret, PersistentVolumeClaim]}, pick!: *pick}}
      - {change!: {kind!: Pod, pick!: *pick, patch!: {spec!: {activeDeadlineSeconds!: 900}}}}
      - {patch!: {spec!: {hard!: {any: [*counts, *amounts, {pods!: null}]}}}}
      - *finish
      - [*loss, stop]

  # From here on, the edits.
  - nodes: 1
    object:
      apiVersion!: apps/v1
      kind!: Deployment
      metadata!: *name
      spec!: {selector!: *selector, template!: *template, replicas!: {any: [1, 2]}, progressDeadlineSeconds: 2147483647}
    moves:
      - start
      - [stop, start]
      - [start, {any: [*new-image, *restart]}]
      - {any: [*scale, *forget, {patch!: {spec!: {progressDeadlineSeconds!: {any: [600, 2147483647]}}}}]}
      - {patch!: {spec!: {strategy!: {type!: {any: [Recreate, RollingUpdate]}, rollingUpdate!: null}}}}
      - {change!: {kind!: ReplicaSet, pick!: *pick, patch!: {spec!: {any: [{replicas!: *pick}, {minReadySeconds!: 5}]}}}}
      - {change!: {kind!: ReplicaSet, pick!: *pick, patch!: {any: [*unowned, *unlabeled, {spec!: {template!: {metadata!: {labels!: {k!: x}}}}}]}}}
      - {change!: {kind!: ReplicaSet, pick!: *pick, patch!: {metadata!: {annotations!: {deployment.kubernetes.io/revision!: {any: ["7", null]}}}}}}
      - [*annotate, {patch!: {metadata!: {annotations!: {deployment.kubernetes.io/revision: {any: ["9", null]}}}}}]

  # Kubernetes stores no empty values, so they return to an earlier template. Our hashes depend on them, so no revision is
  # deleted here.
  - nodes: 1
    object:
      apiVersion!: apps/v1
      kind!: {any: [Deployment, StatefulSet, DaemonSet]}
      metadata!: *name
      spec!: {selector!: *selector, template!: {metadata!: *labels, spec!: *daemon}}
    moves:
      - [stop, start]
      - {any: [*new-image, *restart]}
      - {patch!: {spec!: {template!: {spec!: {any: [{hostIPC!: true}, {hostAliases!: [{ip!: 10.0.0.1}]}]}}}}}
      - {patch!: {spec!: {template!: {spec!: {hostIPC!: false, hostAliases!: {any: [null, {all: []}]}}}}}}

  - nodes: 1
    object: {apiVersion!: apps/v1, kind!: ReplicaSet, metadata!: *name, spec!: {selector!: *selector, template!: *template, replicas!: *several}}
    moves: [start, stop, *scale, [*cost, *scale], [start, *cost, *health, *scale], *disown, *new-image]

  - nodes: 1
    object:
      apiVersion!: apps/v1
      kind!: StatefulSet
      metadata!: *name
      spec!:
        selector!: *selector
        template!: *template
        replicas!: {any: [1, 2]}
        podManagementPolicy!: Parallel
        volumeClaimTemplates!: [{metadata!: {name!: data, labels: {team: x}}, spec!: *small-claim}]
        persistentVolumeClaimRetentionPolicy: *retention
    first: start
    moves:
      - start
      - [stop, start]
      - {any: [*new-image, *restart, *forget]}
      - {any: [*scale, *loss]}
      - *revision
      - {any: [*disown, *outdate]}
      - *rename
      - {remove!: {kind!: PersistentVolumeClaim, pick!: *pick}}
      - {change!: {kind!: PersistentVolumeClaim, pick!: *pick, patch!: {any: [*unowned, {metadata!: {finalizers!: [example.com/p]}}]}}}
      - {patch!: {spec!: {persistentVolumeClaimRetentionPolicy!: *retention}}}
      - {patch!: {spec!: {updateStrategy!: {type!: {any: [OnDelete, RollingUpdate]}, rollingUpdate!: null}}}}

  - nodes: 2
    object: {apiVersion!: apps/v1, kind!: DaemonSet, metadata!: *name, spec!: {<<: *daemon-set, updateStrategy!: &at-once {rollingUpdate!: {maxUnavailable!: 2}}}}
    moves:
      - start
      - [stop, start]
      - {any: [*new-image, *restart, *forget, {patch!: {spec!: {template!: {spec!: {hostNetwork!: {any: [true, null]}}}}}}]}
      - *revision
      - {any: [*disown, *outdate]}
      - {node!: {pick!: *pick, patch!: {metadata!: {labels!: {disk!: {any: [x, x, null]}}}}}}
      - {patch!: {spec!: {template!: {spec!: {nodeSelector!: {disk!: {any: [x, null]}}}}}}}
      - {patch!: {spec!: {template!: {spec!: {affinity!: {any: [null, {nodeAffinity!: {requiredDuringSchedulingIgnoredDuringExecution!: *on-disk}}]}}}}}}
      - {patch!: {spec!: {updateStrategy!: {any: [{type!: OnDelete}, {<<: *at-once, type!: RollingUpdate}]}}}}

  - nodes: 1
    object:
      apiVersion!: batch/v1
      kind!: Job
      metadata!: *name
      spec!:
        template!: *job-template
        parallelism!: {any: [1, 2]}
        completions!: {any: [0, 2, 2, 3, 3]}
        completionMode: Indexed
        suspend: true
        managedBy: {any: [kubernetes.io/job-controller, kubernetes.io/job-controller, example.com/other]}
    moves:
      - start
      - stop
      - *exit
      - [*suspend, stop]
      - [{any: [*new-image, *restart, *tolerate]}, *suspend]
      - {any: [*disown, *loss]}
      - {change!: {kind!: Pod, pick!: *pick, patch!: {metadata!: {finalizers!: null}}}}
      # Of two pods for one index that are equally ready, Kubernetes keeps a random one.
      - - start
        - {pod!: {pick!: {any: [0, 1]}, event!: {is!: unready}}}
        - {change!: {kind!: Pod, pick!: 1, patch!: {metadata!: {annotations!: {batch.kubernetes.io/job-completion-index!: "0"}}}}}
      - {patch!: {spec!: {any: [{backoffLimit!: *history}, {ttlSecondsAfterFinished!: 0}]}}}
      - [*delete, recreate]

  - nodes: 1
    object: {apiVersion!: batch/v1, kind!: CronJob, metadata!: *name, spec!: {schedule!: "0 0 1 1 *", jobTemplate!: *run}}
    first: *missed
    moves:
      - [*next-run, *resume]
      - [*next-run, *resume]
      - {pod!: {pick!: *pick, event!: {is!: {exited!: {any: [0, 0, 1]}}}}}
      - {patch!: {spec!: {successfulJobsHistoryLimit: *history, failedJobsHistoryLimit: *history}}}
      - {patch!: {spec!: {any: [{concurrencyPolicy!: {any: [Allow, Forbid, Replace]}}, {startingDeadlineSeconds!: {any: [10, 40000000, null]}}]}}}
      - {change!: {kind!: Job, pick!: *pick, patch!: {spec!: {suspend!: *either}}}}
      - [*delete, recreate, *missed]

  - nodes: 1
    object: {apiVersion!: policy/v1, kind!: PodDisruptionBudget, metadata!: *name, spec!: {selector!: *selector, minAvailable!: 1}}
    moves:
      - [{create!: {kind!: Pod, metadata!: {<<: *labels, name!: {any: [a, b]}}, spec!: *pod}}, start]
      - [{create!: {apiVersion!: apps/v1, kind!: ReplicaSet, metadata!: *name, spec!: {selector!: *selector, template!: *template, replicas!: *several}}}, start]
      - {change!: {kind!: ReplicaSet, pick!: 0, patch!: {spec!: {replicas!: *count}}}}
      - {patch!: {spec!: *limit}}
      - {patch!: {spec!: {any: [{selector!: {any: [null, {}, *selector]}}, {unhealthyPodEvictionPolicy!: AlwaysAllow}]}}}
      - {any: [*health, *finish]}
      - *drain
      - [stop, start]

  - nodes: 1
    object:
      apiVersion!: v1
      kind!: Pod
      metadata!: {<<: *name, finalizers: [example.com/p]}
      spec!:
        <<: *pod
        volumes!: [{name!: v, ephemeral!: {volumeClaimTemplate!: {metadata: {labels: {team: x}, annotations: {note: x}}, spec!: *small-claim}}}]
    moves:
      - start
      - stop
      - {any: [*finish, *loss]}
      - {remove!: {kind!: PersistentVolumeClaim, pick!: 0}}
      - {change!: {kind!: PersistentVolumeClaim, pick!: 0, patch!: *unowned}}
      - {patch!: {metadata!: {finalizers!: null}}}
      - [*delete, stop, recreate]
