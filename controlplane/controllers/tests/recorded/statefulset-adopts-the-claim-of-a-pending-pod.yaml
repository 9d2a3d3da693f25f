program:
  backsOff: false
  nodes: 1
  steps:
  - delete: Orphan
  - recreate
  workload:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: w
    spec:
      persistentVolumeClaimRetentionPolicy:
        whenDeleted: Delete
        whenScaled: Delete
      podManagementPolicy: OrderedReady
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
  PersistentVolumeClaim data-w-0:
  - metadata:
      finalizers:
      - kubernetes.io/pvc-protection
      labels:
        app: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    status:
      phase: Pending
  Pod w-0:
  - metadata:
      generateName: w-
      labels:
        app: w
        apps.kubernetes.io/pod-index: '0'
        controller-revision-hash: w-hash1
        statefulset.kubernetes.io/pod-name: w-0
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: StatefulSet
        name: w
    spec:
      container:
        image: i:1
      hostname: w-0
      subdomain: s
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
      volumes:
      - name: data
        persistentVolumeClaim:
          claimName: data-w-0
    status:
      phase: Pending
  StatefulSet w:
  - metadata: {}
    spec:
      replicas: 1
    status:
      currentReplicas: 1
      currentRevision: w-hash1
      isObserved: true
      replicas: 1
      updateRevision: w-hash1
      updatedReplicas: 1
  events:
    StatefulSet Normal SuccessfulCreate: true
