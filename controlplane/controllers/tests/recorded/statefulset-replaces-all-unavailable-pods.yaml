program:
  backsOff: false
  nodes: 1
  steps:
  - create:
      apiVersion: v1
      kind: LimitRange
      metadata:
        name: w
      spec:
        limits:
        - min:
            cpu: 1m
          type: Pod
  - patch:
      spec:
        template:
          spec:
            containers:
            - image: i:2
              name: c
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: w
    spec:
      podManagementPolicy: Parallel
      replicas: 3
      selector:
        matchLabels:
          app: w
      serviceName: s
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
  ControllerRevision w-hash2:
  - metadata:
      labels:
        app: w
        controller.kubernetes.io/hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    revision: 2
  Node node0:
  - metadata:
      labels:
        program: ns
  StatefulSet w:
  - metadata: {}
    spec:
      replicas: 3
    status:
      currentRevision: w-hash1
      isObserved: true
      updateRevision: w-hash2
  events:
    StatefulSet Normal SuccessfulCreate: true
    StatefulSet Normal SuccessfulDelete: true
    StatefulSet Warning FailedCreate: true
