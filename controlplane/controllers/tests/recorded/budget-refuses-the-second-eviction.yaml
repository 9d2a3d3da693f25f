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
        minAvailable: 1
        selector:
          matchLabels:
            app: w
  - pod:
      event: drained
      pick: 0
  - pod:
      event: drained
      pick: 1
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
  Deployment w:
  - metadata:
      annotations:
        deployment.kubernetes.io/revision: '1'
    spec:
      replicas: 2
    status:
      availableReplicas: 1
      conditions:
        Available: False, MinimumReplicasUnavailable, Deployment does not have minimum availability.
        Progressing: True, NewReplicaSetAvailable, ReplicaSet "w-hash1" has successfully progressed.
      isObserved: true
      readyReplicas: 1
      replicas: 2
      terminatingReplicas: 1
      unavailableReplicas: 1
      updatedReplicas: 2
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
        DisruptionTarget: 'True, EvictionByEvictionAPI, Eviction API: evicting'
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  - metadata:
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
  ReplicaSet w-hash1:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '2'
        deployment.kubernetes.io/max-replicas: '3'
        deployment.kubernetes.io/revision: '1'
      labels:
        app: w
        pod-template-hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Deployment
        name: w
    spec:
      replicas: 2
    status:
      availableReplicas: 1
      fullyLabeledReplicas: 2
      isObserved: true
      readyReplicas: 1
      replicas: 2
      terminatingReplicas: 1
  events:
    Deployment Normal ScalingReplicaSet: true
    ReplicaSet Normal SuccessfulCreate: true
  refusal: 429
