program:
  backsOff: false
  nodes: 1
  steps:
  - delete: Background
  - recreate
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-a'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 2Mi
        claimRef: null
        csi:
          driver: d
          volumeHandle: h
        storageClassName: '@namespace@'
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
      selector: {}
      storageClassName: '@namespace@'
      volumeMode: Filesystem
      volumeName: '@namespace@-a'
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
  PersistentVolumeClaim w:
  - metadata:
      annotations:
        pv.kubernetes.io/bind-completed: yes
      finalizers:
      - kubernetes.io/pvc-protection
    spec:
      volumeName: ns-a
    status:
      accessModes:
      - ReadWriteOnce
      capacity:
        storage: 2Mi
      conditions:
        Unused: True, NoPodsUsingPVC, No pods are currently referencing this PVC
      phase: Bound
  events: {}
