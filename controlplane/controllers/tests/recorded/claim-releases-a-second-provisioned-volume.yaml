program:
  backsOff: false
  nodes: 1
  steps:
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-a'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 1Mi
        csi:
          driver: d
          volumeHandle: a
        storageClassName: '@namespace@'
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-b'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 1Mi
        csi:
          driver: d
          volumeHandle: b
        persistentVolumeReclaimPolicy: Delete
        storageClassName: '@namespace@'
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
      pick: 1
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
state:
  Node node0:
  - metadata:
      labels:
        program: ns
  PersistentVolume ns-a:
  - metadata:
      annotations:
        pv.kubernetes.io/bound-by-controller: yes
      finalizers:
      - kubernetes.io/pv-protection
    spec:
      claim: w
      hasUid: true
    status:
      lastPhaseTransitionTime: time
      phase: Bound
  PersistentVolume ns-b:
  - metadata:
      annotations:
        pv.kubernetes.io/provisioned-by: d
      finalizers:
      - kubernetes.io/pv-protection
    spec:
      claim: w
      hasUid: true
    status:
      lastPhaseTransitionTime: time
      phase: Released
  PersistentVolumeClaim w:
  - metadata:
      annotations:
        pv.kubernetes.io/bind-completed: yes
        pv.kubernetes.io/bound-by-controller: yes
      finalizers:
      - kubernetes.io/pvc-protection
    spec:
      volumeName: ns-a
    status:
      accessModes:
      - ReadWriteOnce
      capacity:
        storage: 1Mi
      conditions:
        Unused: True, NoPodsUsingPVC, No pods are currently referencing this PVC
      phase: Bound
  events: {}
