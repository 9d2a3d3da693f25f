program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event: deleted
      pick: 0
  - patch:
      spec:
        replicas: 0
  - stop
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: w
    spec:
      persistentVolumeClaimRetentionPolicy:
        whenScaled: Delete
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
  StatefulSet w:
  - metadata: {}
    status:
      currentRevision: w-hash1
      isObserved: true
      updateRevision: w-hash1
  events:
    StatefulSet Normal SuccessfulCreate: true
