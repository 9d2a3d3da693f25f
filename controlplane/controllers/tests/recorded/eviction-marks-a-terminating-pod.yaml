program:
  backsOff: false
  nodes: 1
  steps:
  - pod:
      event: copied
      pick: 0
  - pod:
      event:
        is: evicted
      pick: 0
  - pod:
      event:
        is:
          exited: 0
      pick: 2
  - patch:
      spec:
        replicas: 3
  - pod:
      event: deleted
      pick: 0
  - pod:
      event:
        is: unready
      pick: 2
  - patch:
      spec:
        replicas: 0
  - start
  - create:
      apiVersion: policy/v1
      kind: PodDisruptionBudget
      metadata:
        name: w
      spec:
        minAvailable: 2
        selector:
          matchLabels:
            app: w
  - pod:
      event: drained
      pick: 2
  workload:
    apiVersion: apps/v1
    kind: ReplicaSet
    metadata:
      name: w
    spec:
      minReadySeconds: 500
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
        DisruptionTarget: 'True, EvictionByEvictionAPI, Eviction API: evicting'
        Ready: False, 00:05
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
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        DisruptionTarget: 'True'
        Ready: False, 00:01
      container:
        state:
          terminated:
            exitCode: 137
            finishedAt: 00:01
            startedAt: 00:00
      phase: Failed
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
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        Ready: False, 00:02
      container:
        state:
          terminated:
            finishedAt: 00:02
            startedAt: 00:00
      phase: Succeeded
  PodDisruptionBudget w:
  - metadata: {}
    status:
      conditions:
        DisruptionAllowed: False, InsufficientPods
      desiredHealthy: 2
      expectedPods: 3
      isObserved: true
  ReplicaSet w:
  - metadata: {}
    spec:
      minReadySeconds: 500
    status:
      isObserved: true
      terminatingReplicas: 1
  events:
    ReplicaSet Normal SuccessfulCreate: true
    ReplicaSet Normal SuccessfulDelete: true
