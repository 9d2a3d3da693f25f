program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - patch:
      spec:
        suspend: true
  - patch:
      spec:
        suspend: false
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      manualSelector: true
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
          restartPolicy: Never
state:
  Job w:
  - metadata:
      labels:
        app: w
    status:
      active: 1
      conditions:
        Suspended: False, JobResumed, Job resumed
      startTime: time
      terminating: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-*:
  - metadata:
      deletionTimestamp: time
      generateName: w-
      labels:
        app: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: w
    spec:
      container:
        image: i:1
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  - metadata:
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: w-
      labels:
        app: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: w
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  events:
    Job Normal Resumed: true
    Job Normal SuccessfulCreate: true
    Job Normal SuccessfulDelete: true
    Job Normal Suspended: true
