program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - change:
      kind: PersistentVolumeClaim
      patch:
        metadata:
          finalizers:
          - example.com/p
      pick: 0
  - remove:
      kind: PersistentVolumeClaim
      pick: 0
  - pod:
      event: vanishes
      pick: 0
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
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
  Node node0:
  - metadata:
      labels:
        program: ns
  PersistentVolumeClaim data-w-0:
  - metadata:
      deletionTimestamp: time
      finalizers:
      - example.com/p
      labels:
        app: w
    status:
      phase: Pending
  StatefulSet w:
  - metadata: {}
    spec:
      replicas: 1
    status:
      currentRevision: w-hash1
      isObserved: true
      updateRevision: w-hash1
  events:
    StatefulSet Normal SuccessfulCreate: true
    StatefulSet Warning FailedCreate: true
