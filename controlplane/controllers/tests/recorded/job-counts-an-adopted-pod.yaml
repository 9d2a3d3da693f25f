program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - delete: Orphan
  - recreate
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
    Job Normal Completed: true
    Job Normal SuccessfulCreate: true
