program:
  backsOff: false
  nodes: 1
  steps:
  - patch:
      status:
        completionTime: 2001-01-01T00:00:00Z
        conditions:
        - lastTransitionTime: 2001-01-01T00:00:00Z
          status: 'True'
          type: SuccessCriteriaMet
        - lastTransitionTime: 2001-01-01T00:00:00Z
          status: 'True'
          type: Complete
        startTime: 2001-01-01T00:00:00Z
        succeeded: 1
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      backoffLimit: 0
      completions: 1
      managedBy: example.com/other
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
  Node node0:
  - metadata:
      labels:
        program: ns
  events: {}
