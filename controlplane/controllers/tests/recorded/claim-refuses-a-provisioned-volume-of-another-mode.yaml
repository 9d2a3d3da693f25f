program:
  backsOff: false
  nodes: 1
  steps:
  - create:
      kind: PersistentVolume
      metadata:
        name: '@namespace@-c'
      spec:
        accessModes:
        - ReadWriteOnce
        capacity:
          storage: 3Mi
        csi:
          driver: d
          volumeHandle: h
        storageClassName: '@namespace@'
        volumeMode: Filesystem
  - create:
      kind: Pod
      metadata:
        name: w
      spec:
        automountServiceAccountToken: false
        containers:
        - image: i:1
          name: c
        volumes:
        - name: v
          persistentVolumeClaim:
            claimName: w
  - start
  - change:
      kind: PersistentVolume
      patch:
        metadata:
          annotations:
            pv.kubernetes.io/bound-by-controller: yes
        spec:
          claimRef:
            name: w
            namespace: '@namespace@'
            uid: w
      pick: 2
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
      volumeName: ''
state:
  Node node0:
  - metadata:
      labels:
        program: ns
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
      phase: Available
  PersistentVolumeClaim w:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
    status:
      phase: Pending
  Pod w:
  - metadata: {}
    spec:
      container:
        image: i:1
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      volumes:
      - name: v
        persistentVolumeClaim:
          claimName: w
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  events: {}
