program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - patch:
      spec:
        replicas: 3
  - pod:
      event: copied
      pick: 2
  - pod:
      event:
        is: unready
      pick: 0
  - start
  - create:
      apiVersion: policy/v1
      kind: PodDisruptionBudget
      metadata:
        name: w
      spec:
        maxUnavailable: 50%
        selector:
          matchLabels:
            app: w
  - pod:
      event: drained
      pick: 0
  - pod:
      event:
        is: spared
      pick: 1
  - pod:
      event:
        is: spared
      pick: 2
  - pod:
      event: vanishes
      pick: 1
  - pod:
      event: relabeled
      pick: 0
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
        Ready: False, 00:03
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
        DisruptionTarget: 'False'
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
  PodDisruptionBudget w:
  - metadata: {}
    status:
      conditions:
        DisruptionAllowed: False, InsufficientPods
      currentHealthy: 1
      desiredHealthy: 1
      expectedPods: 3
      isObserved: true
  ReplicaSet w:
  - metadata: {}
    spec:
      minReadySeconds: 500
      replicas: 3
    status:
      availableReplicas: 1
      fullyLabeledReplicas: 3
      isObserved: true
      readyReplicas: 1
      replicas: 3
  events:
    ReplicaSet Normal SuccessfulCreate: true
    ReplicaSet Normal SuccessfulDelete: true
