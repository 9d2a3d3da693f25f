# A pod's placement is narrowed while it has scheduling gates; it is then nominated, bound and edited.
name: Gates

words:
  pod: ["/api/v1/namespaces/@namespace@/pods/a"]
  as: ["fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &xy {any: [x, x, y]}
  - &gates [{name!: g}, {name!: h}]
  - &first {key!: k, operator!: Exists}
  - &second {key!: l, operator!: In, values!: [*xy]}
  - &term
    matchExpressions!: {any: [[*first], {all: [*first, *second]}, {all: [*second, *first]}, null]}
    matchFields: [{key!: metadata.name, operator!: In, values!: [*xy]}]
  - &affinity
    nodeAffinity!:
      requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms!: [*term, *term]}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight!: {any: [1, 2]}, preference!: *term}]
  - &waits {key!: x, operator!: Exists, effect!: NoExecute, tolerationSeconds: {any: [10, 20]}}
  # Admission would otherwise add tolerations, which each update would have to repeat.
  - &all {operator!: Exists}
  - &edit {line: "PATCH @pod@?@as@", headers: "@merge@"}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: {<<: *a, finalizers!: [example.com/p]}
      spec!:
        serviceAccountName!: a
        automountServiceAccountToken!: false
        containers!: [{name!: c, image!: i}]
        schedulingGates!: *gates
        nodeSelector: {k!: x}
        affinity: *affinity
        tolerations!: {any: [[*all], {all: [*all, *waits]}]}
        activeDeadlineSeconds: 20
        terminationGracePeriodSeconds: {any: [0, 600]}

requests:
  change the gates: {<<: *edit, body: {spec!: {schedulingGates!: {any: [*gates, null]}, nodeSelector: {l!: *xy}}}}
  change the node selector: {<<: *edit, body: {spec!: {nodeSelector!: {k: {any: [x, y, null]}, l: *xy}}}}
  change the affinity: {<<: *edit, body: {spec!: {affinity!: {any: [*affinity, *affinity, *affinity, null, {nodeAffinity!: null}, {podAffinity!: {}}]}}}}
  change the affinity again: {<<: *edit, body: {spec!: {affinity!: *affinity}}}
  change the tolerations: {<<: *edit, body: {spec!: {tolerations!: {any: [[*all], {all: [*all, *waits]}, {all: [*waits, *all, {key!: *xy}]}]}}}}
  change a deadline:
    <<: *edit
    body: {spec!: {any: [{activeDeadlineSeconds!: {any: [null, 0, 10, 20, 30]}}, {terminationGracePeriodSeconds!: {any: [-1, 1, 600]}}]}}
  nominate a node:
    line: PATCH @pod@/status?@as@
    headers: "@merge@"
    body: {status!: {nominatedNodeName!: {any: [x, y, null]}, conditions: [{type!: PodScheduled, status!: "False", reason: Unschedulable, message: m}]}}
  bind the gated pod:
    line: POST @pod@/binding?@as@
    body: {metadata!: {name!: a, uid: {any: ["${pods}", "${pods}", x]}}, target!: {name!: *xy, kind: {any: [Node, Node, Pod]}}}
  delete the gated pod: {line: "DELETE @pod@", body: {gracePeriodSeconds: {any: [0, 300, 900]}, dryRun: [All]}}
  show the gated pod: {line: "GET @pod@?includeObject=Object", headers: "Accept: application/json;as=Table;g=meta.k8s.io;v=v1"}
