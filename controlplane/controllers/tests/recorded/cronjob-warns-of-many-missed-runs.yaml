program:
  backsOff: false
  nodes: 1
  steps:
  - patch:
      status:
        lastScheduleTime: 1900-01-01T00:00:00Z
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
state:
  CronJob w:
  - metadata: {}
    status:
      active:
      - w-minute0
      lastScheduleTime: 00:00
  Job w-minute0:
  - metadata:
      annotations:
        batch.kubernetes.io/cronjob-scheduled-timestamp: 00:00
      labels:
        batch.kubernetes.io/job-name: w-minute0
        job-name: w-minute0
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: CronJob
        name: w
    status:
      active: 1
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-minute0-*:
  - metadata:
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: w-minute0-
      labels:
        batch.kubernetes.io/job-name: w-minute0
        job-name: w-minute0
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: w-minute0
    spec:
      container:
        image: i:1
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  events:
    CronJob Normal SuccessfulCreate: true
    CronJob Warning TooManyMissedTimes: true
    Job Normal SuccessfulCreate: true
