# A pod and its containers are resized on a node with a random size, operating system and declared features.
name: Resizes

words:
  pod: ["/api/v1/namespaces/@namespace@/pods/a"]
  as: ["fieldManager=one", "fieldManager=one&dryRun=All"]
  strategic: ["Content-Type: application/strategic-merge-patch+json"]
  cpu: [100m, 500m, 500m, "1", "3"]
  memory: [64Mi, 128Mi, 128Mi, 3Gi]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &usual {cpu!: 500m, memory!: 128Mi}
  - &large {cpu!: "2", memory!: 1Gi}
  - &burstable {any: [{}, {requests!: *usual}, {requests!: *usual, limits!: {cpu: "1", memory!: 256Mi}}, {limits!: *usual}]}
  - &policy [{resourceName!: cpu, restartPolicy!: NotRequired}, {resourceName!: memory, restartPolicy!: {any: [NotRequired, RestartContainer]}}]
  - &pod
    serviceAccountName!: a
    automountServiceAccountToken!: false
    nodeName!: {any: ["@namespace@", "@namespace@", "@namespace@", null]}
    resources: {any: [null, {requests!: *large}, {limits!: *large}, {requests!: {memory!: 1Gi}, limits!: {memory!: 2Gi}}]}
    volumes: [{name!: v, emptyDir!: {medium: Memory, sizeLimit: 32Mi}}]
  - &guaranteed {image!: i, resources!: {limits!: *usual}}
  - &amounts {cpu: {any: ["@cpu@", "@cpu@", "@cpu@", null]}, memory: {any: ["@memory@", "@memory@", "@memory@", null]}}
  - &change
    any:
      - {requests!: *amounts}
      - {limits!: *amounts}
      - {requests!: {cpu!: 300m}, limits!: {cpu!: 300m}}
      - {requests!: {memory!: 100Mi}, limits!: {memory!: 100Mi}}
      - {requests!: {cpu!: "3"}, limits!: {cpu!: "3"}}
      - {limits!: {any: [null, {ephemeral-storage!: 1Gi}]}}
  - &resize {line: "PATCH @pod@/resize?@as@", headers: "@strategic@"}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - - nodes
    - apiVersion!: v1
      kind!: Node
      metadata!: {name!: "@namespace@", labels: {kubernetes.io/os!: {any: [linux, linux, linux, windows]}}}
      status!:
        allocatable!: {cpu!: {any: ["2", "8"]}, memory!: {any: [2Gi, 8Gi]}}
        declaredFeatures!: {any: [null, {all: [InPlacePodLevelResourcesVerticalScaling, InPlacePodVerticalScalingInitContainers]}, {all: [InPlacePodLevelResourcesVerticalScaling, InPlacePodVerticalScalingInitContainers]}]}
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: *a
      spec!:
        any:
          - <<: *pod
            containers!: [{name!: c, image!: i, resources!: *burstable, resizePolicy: *policy}]
            initContainers!: {all: [{name!: s, image!: i, restartPolicy!: Always, resources!: *burstable}, {name!: t, image!: i, resources!: *burstable}]}
          - <<: *pod
            restartPolicy: Never
            containers!: [{<<: *guaranteed, name!: c}]
            initContainers!: {all: [{<<: *guaranteed, name!: s, restartPolicy!: Always}, {<<: *guaranteed, name!: t}]}

requests:
  resize a container: {<<: *resize, body: {spec!: {containers!: [{name!: c, resources!: *change}]}}}
  resize an init container: {<<: *resize, body: {spec!: {initContainers!: [{name!: {any: [s, t]}, resources!: *change}]}}}
  resize the whole pod:
    <<: *resize
    body: {spec!: {resources!: {any: [null, *change, {requests: *large, limits: *large}, {requests: {cpu: "4", memory: 2Gi}, limits: {cpu: "4", memory: 4Gi}}]}}}
  change a resize policy:
    <<: *resize
    body: {spec!: {any: [{containers!: [{name!: c, resizePolicy!: *policy}]}, {initContainers!: [{name!: {any: [s, t]}, resizePolicy!: *policy, resources: *change}]}]}}
  resize something else:
    <<: *resize
    body:
      metadata: {labels!: {k!: x}}
      spec!: {any: [{containers!: [{name!: {any: [c, d]}, image!: j, resources: *change}]}, {volumes!: [{name!: v, emptyDir!: {sizeLimit!: 16Mi}}]}]}
  report on the resized container:
    line: PATCH @pod@/status?fieldManager=one
    headers: "@strategic@"
    body:
      status!:
        containerStatuses!:
          - {name!: c, image!: i, imageID!: "", ready!: true, restartCount!: 0, state: {running!: {}}, resources!: {any: [null, {requests!: *large}, {requests!: *usual}]}}
