program:
  backsOff: false
  nodes: 1
  steps:
  - pod:
      event: deleted
      pick: 3
  - start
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
          exited: 1
      pick: 2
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
  - start
  - patch:
      spec:
        template:
          spec:
            containers:
            - image: i:3
              name: c
  - patch:
      spec:
        updateStrategy:
          rollingUpdate:
            partition: 1
          type: RollingUpdate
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
      minReadySeconds: 500
      podManagementPolicy: OrderedReady
      replicas: 3
      revisionHistoryLimit: 0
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
      updateStrategy:
        type: OnDelete
      volumeClaimTemplates:
      - metadata:
          name: data
        spec:
          accessModes:
          - ReadWriteOnce
          resources:
            requests:
              storage: 1Mi
          storageClassName: none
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
    revision: 4
  Node node0:
  - metadata:
      labels:
        program: ns
  PersistentVolumeClaim data-w-0:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
      labels:
        app: w
    status:
      phase: Pending
  PersistentVolumeClaim data-w-1:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
      labels:
        app: w
    status:
      phase: Pending
  PersistentVolumeClaim data-w-2:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
      labels:
        app: w
    status:
      phase: Pending
  Pod w-0:
  - metadata:
      generateName: w-
      labels:
        app: w
        apps.kubernetes.io/pod-index: '0'
        controller-revision-hash: w-hash2
        statefulset.kubernetes.io/pod-name: w-0
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    spec:
      container:
        image: i:2
      hostname: w-0
      nodeName: node0
      subdomain: s
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      volumes:
      - name: data
        persistentVolumeClaim:
          claimName: data-w-0
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  Pod w-1:
  - metadata:
      generateName: w-
      labels:
        app: w
        apps.kubernetes.io/pod-index: '1'
        controller-revision-hash: w-hash1
        statefulset.kubernetes.io/pod-name: w-1
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    spec:
      container:
        image: i:1
      hostname: w-1
      nodeName: node0
      subdomain: s
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      volumes:
      - name: data
        persistentVolumeClaim:
          claimName: data-w-1
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  StatefulSet w:
  - metadata: {}
    spec:
      minReadySeconds: 500
      replicas: 3
    status:
      availableReplicas: 2
      currentReplicas: 1
      currentRevision: w-hash1
      isObserved: true
      readyReplicas: 2
      replicas: 2
      updateRevision: w-hash2
      updatedReplicas: 1
  events:
    StatefulSet Normal SuccessfulCreate: true
    StatefulSet Normal SuccessfulDelete: true
    StatefulSet Warning FailedCreate: true
