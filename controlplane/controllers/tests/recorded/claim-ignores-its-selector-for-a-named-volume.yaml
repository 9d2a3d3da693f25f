program:
  backsOff: false
  nodes: 0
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
      selector:
        matchLabels:
          app: w
      storageClassName: '@namespace@'
      volumeName: '@namespace@-a'
state:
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
        storage: 1Mi
      conditions:
        Unused: True, NoPodsUsingPVC, No pods are currently referencing this PVC
      phase: Bound
  events: {}
