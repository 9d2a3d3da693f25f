program:
  backsOff: false
  nodes: 1
  steps:
  - patch:
      spec:
        template:
          spec:
            containers:
            - image: i:2
              name: c
  - start
  - patch:
      metadata:
        annotations:
          kubernetes.io/change-cause: upgrade
  - patch:
      spec:
        template:
          spec:
            containers:
            - image: i:3
              name: c
  workload:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata:
      name: w
    spec:
      revisionHistoryLimit: 1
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
  ControllerRevision w-hash3:
  - metadata:
      annotations:
        deprecated.daemonset.template.generation: '3'
        kubernetes.io/change-cause: upgrade
      labels:
        app: w
        controller-revision-hash: hash3
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: DaemonSet
        name: w
    revision: 3
  DaemonSet w:
  - metadata:
      annotations:
        deprecated.daemonset.template.generation: '3'
        kubernetes.io/change-cause: upgrade
    status:
      currentNumberScheduled: 1
      desiredNumberScheduled: 1
      isObserved: true
      numberAvailable: 1
      numberReady: 1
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
        image: i:2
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
