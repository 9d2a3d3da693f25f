program:
  backsOff: false
  nodes: 3
  steps:
  - pod:
      event:
        is: warming
      pick: 3
  - patch:
      spec:
        template:
          spec:
            containers:
            - image: i:2
              name: c
  - pod:
      event:
        is:
          exited: 0
      pick: 3
  workload:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata:
      name: w
    spec:
      minReadySeconds: 500
      revisionHistoryLimit: 0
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
    spec:
      minReadySeconds: 500
    status:
      currentNumberScheduled: 3
      desiredNumberScheduled: 3
      isObserved: true
      numberUnavailable: 3
      updatedNumberScheduled: 3
  Node node0:
  - metadata:
      labels:
        program: ns
  Node node1:
  - metadata:
      labels:
        program: ns
  Node node2:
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
        Ready: False, 00:02
      container:
        state:
          terminated:
            finishedAt: 00:02
            startedAt: 00:00
      phase: Succeeded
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
        image: i:2
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/disk-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/memory-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/pid-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/unschedulable,operator:Exists
    status:
      phase: Pending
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
                - node1
      container:
        image: i:2
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/disk-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/memory-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/pid-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/unschedulable,operator:Exists
    status:
      phase: Pending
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
                - node2
      container:
        image: i:2
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/disk-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/memory-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/pid-pressure,operator:Exists
      - effect:NoSchedule,key:node.kubernetes.io/unschedulable,operator:Exists
    status:
      phase: Pending
  events:
    DaemonSet Normal SuccessfulCreate: true
    DaemonSet Normal SuccessfulDelete: true
