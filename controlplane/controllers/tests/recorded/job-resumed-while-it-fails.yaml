program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - patch:
      spec:
        suspend: true
  - pod:
      event:
        is: restarted
      pick: 3
  - patch:
      spec:
        activeDeadlineSeconds: 1
  - pod:
      event:
        is: restarted
      pick: 0
  - pod:
      event:
        is:
          exited: 0
      pick: 2
  - patch:
      spec:
        suspend: false
  - pod:
      event:
        is: restarted
      pick: 2
  - pod:
      event: deleted
      pick: 3
  - patch:
      spec:
        suspend: false
  - patch:
      spec:
        activeDeadlineSeconds: 1
  - pod:
      event:
        is:
          exited: 0
      pick: 1
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      backoffLimit: 1
      completions: 4
      manualSelector: true
      parallelism: 4
      selector:
        matchLabels:
          app: w
      suspend: false
      template:
        metadata:
          labels:
            app: w
        spec:
          automountServiceAccountToken: false
          containers:
          - image: i:1
            name: c
          restartPolicy: OnFailure
      ttlSecondsAfterFinished: 0
state:
  Job w:
  - metadata:
      labels:
        app: w
    status:
      conditions:
        FailureTarget: True, BackoffLimitExceeded, Job has reached the specified backoff limit
        Suspended: True, JobSuspended, Job suspended
      startTime: time
      terminating: 2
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
        Ready: False, 00:05
      container:
        state:
          terminated:
            finishedAt: 00:05
            startedAt: 00:00
      phase: Succeeded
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
        Ready: False, 00:07
      container:
        restartCount: 1
        state:
          running:
            startedAt: 00:00
      phase: Running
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
        Ready: False, 00:11
      container:
        restartCount: 2
        state:
          terminated:
            finishedAt: 00:11
            startedAt: 00:00
      phase: Succeeded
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
  events:
    Job Normal SuccessfulCreate: true
    Job Normal SuccessfulDelete: true
    Job Normal Suspended: true
