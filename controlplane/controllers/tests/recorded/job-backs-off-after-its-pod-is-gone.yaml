program:
  backsOff: true
  nodes: 1
  steps:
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
      completions: 1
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
      failed: 1
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  events:
    Job Normal SuccessfulCreate: true
