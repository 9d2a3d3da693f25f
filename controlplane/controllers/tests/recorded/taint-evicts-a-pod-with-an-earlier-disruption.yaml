program:
  backsOff: true
  nodes: 1
  steps:
  - start
  - pod:
      event:
        is: spared
      pick: 0
  - node:
      patch:
        spec:
          taints:
          - effect: NoExecute
            key: t
      pick: 0
  workload:
    apiVersion: apps/v1
    kind: ReplicaSet
    metadata:
      name: w
    spec:
      replicas: 1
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
  Node node0:
  - metadata:
      labels:
        program: ns
    spec:
      taints:
      - effect: NoExecute
        key: t
  Pod w-*:
  - metadata:
      deletionTimestamp: time
      generateName: w-
      labels:
        app: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w
    spec:
      container:
        image: i:1
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        DisruptionTarget: 'True, DeletionByTaintManager, Taint manager: deleting due to NoExecute taint'
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  - metadata:
      generateName: w-
      labels:
        app: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  ReplicaSet w:
  - metadata: {}
    spec:
      replicas: 1
    status:
      fullyLabeledReplicas: 1
      isObserved: true
      replicas: 1
      terminatingReplicas: 1
  events:
    ReplicaSet Normal SuccessfulCreate: true
