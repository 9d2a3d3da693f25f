program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - delete: Foreground
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: w
    spec:
      replicas: 1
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
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0:
  - metadata:
      deletionTimestamp: time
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
      subdomain: s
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
  - metadata:
      deletionTimestamp: time
      finalizers:
      - foregroundDeletion
    spec:
      replicas: 1
    status:
      availableReplicas: 1
      isObserved: true
      readyReplicas: 1
      replicas: 1
      updateRevision: w-hash1
  events:
    StatefulSet Normal SuccessfulCreate: true
