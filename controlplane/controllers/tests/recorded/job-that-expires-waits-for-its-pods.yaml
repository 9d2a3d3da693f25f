program:
  backsOff: false
  nodes: 1
  steps:
  - stop
  - pod:
      event: deleted
      pick: 1
  - patch:
      spec:
        activeDeadlineSeconds: 1
  - pod:
      event:
        is:
          exited: 0
      pick: 0
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      backoffLimit: 0
      completions: 1
      manualSelector: true
      parallelism: 1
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
          restartPolicy: OnFailure
      ttlSecondsAfterFinished: 0
state:
  Job w:
  - metadata:
      deletionTimestamp: time
      finalizers:
      - foregroundDeletion
      labels:
        app: w
    status:
      conditions:
        Failed: True, BackoffLimitExceeded, Job has reached the specified backoff limit
        FailureTarget: True, BackoffLimitExceeded, Job has reached the specified backoff limit
      failed: 1
      startTime: time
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
        Ready: False, 00:03
      container:
        state:
          terminated:
            finishedAt: 00:03
            startedAt: 00:00
      phase: Succeeded
  events:
    Job Normal SuccessfulCreate: true
    Job Warning BackoffLimitExceeded: true
