program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - change:
      kind: Pod
      patch:
        metadata:
          labels:
            statefulset.kubernetes.io/pod-name: null
      pick: 0
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: w
    spec:
      selector:
        matchLabels:
          app: w
      template:
        metadata:
          labels:
            app: w
        spec:
          automountServiceAccountToken: false
          containers:
          - image: i:1
            name: c
state:
  ControllerRevision w-hash1:
  - metadata:
      labels:
        app: w
        controller.kubernetes.io/hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    revision: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0:
  - metadata:
      generateName: w-
      labels:
        app: w
        apps.kubernetes.io/pod-index: '0'
        controller-revision-hash: w-hash1
        statefulset.kubernetes.io/pod-name: w-0
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    spec:
      container:
        image: i:1
      hostname: w-0
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  StatefulSet w:
  - metadata: {}
    spec:
      replicas: 1
    status:
      availableReplicas: 1
      currentReplicas: 1
      currentRevision: w-hash1
      isObserved: true
      readyReplicas: 1
      replicas: 1
      updateRevision: w-hash1
      updatedReplicas: 1
  events:
    StatefulSet Normal SuccessfulCreate: true
    StatefulSet Normal SuccessfulUpdate: true
