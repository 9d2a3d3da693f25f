program:
  backsOff: false
  nodes: 1
  steps:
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
  - start
  - delete: Foreground
  - delete: Background
  - recreate
  workload:
    apiVersion: apps/v1
    kind: Deployment
    metadata:
      name: w
    spec:
      minReadySeconds: 500
      replicas: 3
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
  Deployment w:
  - metadata:
      annotations:
        deployment.kubernetes.io/revision: '1'
    spec:
      minReadySeconds: 500
      replicas: 3
    status:
      collisionCount: 1
      conditions:
        Available: False, MinimumReplicasUnavailable, Deployment does not have minimum availability.
        Progressing: True, under way
      isObserved: true
      replicas: 3
      unavailableReplicas: 3
      updatedReplicas: 3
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
  Pod w-hash2-*:
  - metadata:
      generateName: w-hash2-
      labels:
        app: w
        pod-template-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash2
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  - metadata:
      generateName: w-hash2-
      labels:
        app: w
        pod-template-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash2
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  - metadata:
      generateName: w-hash2-
      labels:
        app: w
        pod-template-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash2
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
      desiredHealthy: 3
      expectedPods: 6
      isObserved: true
  ReplicaSet w-hash1:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '3'
        deployment.kubernetes.io/max-replicas: '4'
        deployment.kubernetes.io/revision: '1'
      deletionTimestamp: time
      finalizers:
      - foregroundDeletion
      labels:
        app: w
        pod-template-hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Deployment
        name: w
    spec:
      minReadySeconds: 500
      replicas: 3
    status:
      isObserved: true
      terminatingReplicas: 3
  ReplicaSet w-hash2:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '3'
        deployment.kubernetes.io/max-replicas: '4'
        deployment.kubernetes.io/revision: '1'
      labels:
        app: w
        pod-template-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Deployment
        name: w
    spec:
      minReadySeconds: 500
      replicas: 3
    status:
      fullyLabeledReplicas: 3
      isObserved: true
      replicas: 3
  events:
    Deployment Normal ScalingReplicaSet: true
    ReplicaSet Normal SuccessfulCreate: true
