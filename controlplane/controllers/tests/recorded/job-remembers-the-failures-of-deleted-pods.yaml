program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event: deleted
      pick: 0
  - stop
  - start
  - pod:
      event: deleted
      pick: 0
  - stop
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      backoffLimitPerIndex: 1
      completionMode: Indexed
      completions: 1
      manualSelector: true
      podReplacementPolicy: Failed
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
      conditions:
        Failed: True, FailedIndexes, Job has failed indexes
        FailureTarget: True, FailedIndexes, Job has failed indexes
      failed: 2
      failedIndexes: '0'
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  events:
    Job Normal SuccessfulCreate: true
    Job Warning FailedIndexes: true
