program:
  backsOff: false
  nodes: 0
  steps:
  - delete: Background
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-a'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 1Mi
        claimRef:
          name: w
          namespace: '@namespace@'
        csi:
          driver: d
          volumeHandle: a
        storageClassName: '@namespace@'
        volumeMode: Block
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-b'
      spec:
        accessModes:
        - ReadWriteOnce
        - ReadOnlyMany
        capacity:
          storage: 1Mi
        csi:
          driver: d
          volumeHandle: b
        storageClassName: '@namespace@'
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-c'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 2Mi
        csi:
          driver: d
          volumeHandle: c
        storageClassName: '@namespace@'
  - recreate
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
  PersistentVolume ns-a:
  - metadata:
      finalizers:
      - kubernetes.io/pv-protection
    spec:
      claim: w
    status:
      lastPhaseTransitionTime: time
      phase: Available
  PersistentVolume ns-b:
  - metadata:
      finalizers:
      - kubernetes.io/pv-protection
    status:
      lastPhaseTransitionTime: time
      phase: Available
  PersistentVolume ns-c:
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
  PersistentVolumeClaim w:
  - metadata:
      annotations:
        pv.kubernetes.io/bind-completed: yes
        pv.kubernetes.io/bound-by-controller: yes
      finalizers:
      - kubernetes.io/pvc-protection
    spec:
      volumeName: ns-c
    status:
      accessModes:
      - ReadWriteOnce
      capacity:
        storage: 2Mi
      conditions:
        Unused: True, NoPodsUsingPVC, No pods are currently referencing this PVC
      phase: Bound
  events: {}
