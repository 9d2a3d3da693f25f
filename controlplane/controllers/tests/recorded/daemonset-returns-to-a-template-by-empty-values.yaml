program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - patch:
      spec:
        template:
          spec:
            hostAliases:
            - ip: 10.0.0.1
            hostIPC: true
  - patch:
      spec:
        template:
          spec:
            hostAliases: []
            hostIPC: false
  workload:
    apiVersion: apps/v1
    kind: DaemonSet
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
          nodeSelector:
            program: '@namespace@'
state:
  ControllerRevision w-hash1:
  - metadata:
      annotations:
        deprecated.daemonset.template.generation: '1'
      labels:
        app: w
        controller-revision-hash: hash1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: DaemonSet
        name: w
    revision: 3
  ControllerRevision w-hash2:
  - metadata:
      annotations:
        deprecated.daemonset.template.generation: '2'
      labels:
        app: w
        controller-revision-hash: hash2
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: DaemonSet
        name: w
    revision: 2
  DaemonSet w:
  - metadata:
      annotations:
        deprecated.daemonset.template.generation: '3'
    status:
      currentNumberScheduled: 1
      desiredNumberScheduled: 1
      isObserved: true
      numberAvailable: 1
      numberReady: 1
      updatedNumberScheduled: 1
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
        controller-revision-hash: hash1
        pod-template-generation: '1'
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: DaemonSet
        name: w
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchFields:
              - key: metadata.name
                operator: In
                values:
                - node0
      container:
        image: i:1
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/disk-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/memory-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/pid-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/unschedulable,operator:Exists
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  events:
    DaemonSet Normal SuccessfulCreate: true
    DaemonSet Normal SuccessfulDelete: true
