program:
  backsOff: false
  nodes: 2
  steps:
  - start
  - node:
      patch:
        spec:
          taints:
          - effect: NoSchedule
            key: t
      pick: 0
  - patch:
      spec:
        template:
          spec:
            tolerations: null
  - start
  - stop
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
          tolerations:
          - key: t
            operator: Exists
      updateStrategy:
        rollingUpdate:
          maxSurge: 1
          maxUnavailable: 0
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
    revision: 1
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
        deprecated.daemonset.template.generation: '2'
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
  Node node1:
  - metadata:
      labels:
        program: ns
    spec:
      taints:
      - effect: NoSchedule
        key: t
  Pod w-*:
  - metadata:
      generateName: w-
      labels:
        app: w
        controller-revision-hash: hash2
        pod-template-generation: '2'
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
