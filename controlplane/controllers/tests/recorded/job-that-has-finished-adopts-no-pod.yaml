program:
  backsOff: false
  nodes: 1
  steps:
  - pod:
      event:
        is:
          exited: 0
      pick: 0
  - change:
      kind: Pod
      patch:
        metadata:
          ownerReferences: null
      pick: 0
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      template:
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
        batch.kubernetes.io/job-name: w
        job-name: w
    status:
      completionTime: time
      conditions:
        Complete: True, CompletionsReached, Reached expected number of succeeded pods
        SuccessCriteriaMet: True, CompletionsReached, Reached expected number of succeeded pods
      startTime: time
      succeeded: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-*:
  - metadata:
      generateName: w-
      labels:
        batch.kubernetes.io/job-name: w
        job-name: w
    spec:
      container:
        image: i:1
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        Ready: False, 00:00
      container:
        state:
          terminated:
            finishedAt: 00:00
            startedAt: 00:00
      phase: Succeeded
  events:
    Job Normal Completed: true
    Job Normal SuccessfulCreate: true
