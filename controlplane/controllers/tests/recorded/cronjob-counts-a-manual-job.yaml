program:
  backsOff: false
  nodes: 1
  steps:
  - createOwned:
      apiVersion: batch/v1
      kind: Job
      metadata:
        name: by-hand
      spec:
        backoffLimit: 0
        template:
          spec:
            automountServiceAccountToken: false
            containers:
            - image: i:1
              name: c
            restartPolicy: Never
  - pod:
      event:
        is:
          exited: 0
      pick: 0
  workload:
    apiVersion: batch/v1
    kind: CronJob
    metadata:
      name: w
    spec:
      jobTemplate:
        spec:
          backoffLimit: 0
          template:
            spec:
              automountServiceAccountToken: false
              containers:
              - image: i:1
                name: c
              restartPolicy: Never
      schedule: 0 0 1 1 *
      successfulJobsHistoryLimit: 0
state:
  CronJob w:
  - metadata: {}
    status:
      lastSuccessfulTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  events:
    CronJob Normal SuccessfulDelete: true
    CronJob Warning UnexpectedJob: true
    Job Normal Completed: true
    Job Normal SuccessfulCreate: true
