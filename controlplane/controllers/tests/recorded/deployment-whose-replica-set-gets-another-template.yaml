program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - patch:
      spec:
        template:
          metadata:
            annotations:
              kubectl.kubernetes.io/restartedAt: y
  - change:
      kind: ReplicaSet
      patch:
        spec:
          replicas: 1
      pick: 0
  - change:
      kind: ReplicaSet
      patch:
        spec:
          template:
            metadata:
              labels:
                k: x
      pick: 3
  workload:
    apiVersion: apps/v1
    kind: Deployment
    metadata:
      name: w
    spec:
      progressDeadlineSeconds: 2147483647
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
  Deployment w:
  - metadata:
      annotations:
        deployment.kubernetes.io/revision: '3'
    spec:
      replicas: 1
    status:
      availableReplicas: 1
      collisionCount: 1
      conditions:
        Available: True, MinimumReplicasAvailable, Deployment has minimum availability.
      isObserved: true
      readyReplicas: 1
      replicas: 2
      unavailableReplicas: 1
      updatedReplicas: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-hash1-*:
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
  Pod w-hash3-*:
  - metadata:
      annotations:
        kubectl.kubernetes.io/restartedAt: y
      generateName: w-hash3-
      labels:
        app: w
        pod-template-hash: hash3
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: ReplicaSet
        name: w-hash3
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  ReplicaSet w-hash1:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '1'
        deployment.kubernetes.io/max-replicas: '2'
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
      replicas: 1
    status:
      availableReplicas: 1
      fullyLabeledReplicas: 1
      isObserved: true
      readyReplicas: 1
      replicas: 1
  ReplicaSet w-hash2:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '1'
        deployment.kubernetes.io/max-replicas: '2'
        deployment.kubernetes.io/revision: '2'
      labels:
        app: w
        pod-template-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Deployment
        name: w
    status:
      isObserved: true
  ReplicaSet w-hash3:
  - metadata:
      annotations:
        deployment.kubernetes.io/desired-replicas: '1'
        deployment.kubernetes.io/max-replicas: '2'
        deployment.kubernetes.io/revision: '3'
      labels:
        app: w
        pod-template-hash: hash3
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Deployment
        name: w
    spec:
      replicas: 1
    status:
      fullyLabeledReplicas: 1
      isObserved: true
      replicas: 1
  events:
    Deployment Normal ScalingReplicaSet: true
    ReplicaSet Normal SuccessfulCreate: true
    ReplicaSet Normal SuccessfulDelete: true
