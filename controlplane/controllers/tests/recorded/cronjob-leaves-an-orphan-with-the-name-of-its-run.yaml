program:
  backsOff: false
  nodes: 1
  steps:
  - patch:
      status:
        lastScheduleTime: 2020-01-01T00:00:00Z
  - delete: Orphan
  - recreate
  - patch:
      status:
        lastScheduleTime: 2020-01-01T00:00:00Z
  workload:
    apiVersion: batch/v1
    kind: CronJob
    metadata:
      name: w
    spec:
      jobTemplate:
        spec:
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
      schedule: 3 0 1 1 *
state:
  CronJob w:
  - metadata: {}
    status:
      lastScheduleTime: 00:00
  Job w-minute3:
  - metadata:
      annotations:
        batch.kubernetes.io/cronjob-scheduled-timestamp: 03:00
      labels:
        app: w
        batch.kubernetes.io/job-name: w-minute3
        job-name: w-minute3
    status:
      active: 1
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-minute3-*:
  - metadata:
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: w-minute3-
      labels:
        app: w
        batch.kubernetes.io/job-name: w-minute3
        job-name: w-minute3
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: w-minute3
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
    Job Normal SuccessfulCreate: true
