program:
  backsOff: false
  nodes: 1
  steps:
  - pod:
      event:
        is: evicted
      pick: 2
  - stop
  - remove:
      kind: PersistentVolume
      pick: 3
  - change:
      kind: PersistentVolume
      patch:
        metadata:
          annotations: {}
        spec:
          claimRef:
            name: w
            namespace: '@namespace@'
            uid: w
      pick: 3
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-b'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 1Mi
        claimRef:
          name: w
          namespace: '@namespace@'
          uid: null
        csi:
          driver: d
          volumeHandle: h
        storageClassName: '@namespace@'
  - change:
      kind: PersistentVolume
      patch:
        spec:
          claimRef: null
      pick: 3
  - change:
      kind: PersistentVolume
      patch:
        metadata:
          annotations:
            pv.kubernetes.io/provisioned-by: d
        spec:
          claimRef:
            name: w
            namespace: '@namespace@'
            uid: w
      pick: 2
  - remove:
      kind: PersistentVolume
      pick: 3
  workload:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: w
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Mi
      storageClassName: '@namespace@'
      volumeMode: Block
state:
  Node node0:
  - metadata:
      labels:
        program: ns
  PersistentVolumeClaim w:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
    status:
      phase: Pending
  events: {}
