program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - create:
      apiVersion: policy/v1
      kind: PodDisruptionBudget
      metadata:
        name: w
      spec:
        maxUnavailable: 1
        selector:
          matchLabels:
            app: w
  - delete: Background
  workload:
    apiVersion: apps/v1
    kind: Deployment
    metadata:
      name: w
    spec:
      replicas: 2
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
  Pod w-hash1-*:
  - metadata:
      deletionTimestamp: time
      generateName: w-hash1-
      labels:
        app: w
        pod-template-hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash1
    spec:
      container:
        image: i:1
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
  - metadata:
      deletionTimestamp: time
      generateName: w-hash1-
      labels:
        app: w
        pod-template-hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash1
    spec:
      container:
        image: i:1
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
  PodDisruptionBudget w:
  - metadata: {}
    status:
      hasFailed: true
  events:
    Deployment Normal ScalingReplicaSet: true
    PodDisruptionBudget Warning CalculateExpectedPodCountFailed: true
    ReplicaSet Normal SuccessfulCreate: true
