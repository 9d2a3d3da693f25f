program:
  backsOff: false
  nodes: 1
  steps:
  - change:
      kind: PersistentVolumeClaim
      patch:
        metadata:
          ownerReferences: null
      pick: 0
  - start
  - remove:
      kind: PersistentVolumeClaim
      pick: 0
  workload:
    apiVersion: v1
    kind: Pod
    metadata:
      name: w
    spec:
      automountServiceAccountToken: false
      containers:
      - image: i:1
        name: c
      volumes:
      - ephemeral:
          volumeClaimTemplate:
            spec:
              accessModes:
              - ReadWriteOnce
              resources:
                requests:
                  storage: 1Mi
              storageClassName: none
        name: v
state:
  Node node0:
  - metadata:
      labels:
        program: ns
  PersistentVolumeClaim w-v:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Pod
        name: w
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
      - ephemeral:
          volumeClaimTemplate:
            spec:
              accessModes:
              - ReadWriteOnce
              resources:
                requests:
                  storage: 1Mi
              storageClassName: none
              volumeMode: Filesystem
        name: v
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  events: {}
