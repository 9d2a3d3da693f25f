program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event:
        is:
          exited: 0
      pick: 0
  - stop
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      completionMode: Indexed
      completions: 2
      manualSelector: true
      parallelism: 2
      selector:
        matchLabels:
          app: w
      successPolicy:
        rules:
        - succeededIndexes: '0'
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
      completedIndexes: '0'
      completionTime: time
      conditions:
        Complete: True, SuccessPolicy, Matched rules at index 0
        SuccessCriteriaMet: True, SuccessPolicy, Matched rules at index 0
      startTime: time
      succeeded: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '0'
      generateName: w-0-
      labels:
        app: w
        batch.kubernetes.io/job-completion-index: '0'
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: w
    spec:
      container:
        env:
        - name: JOB_COMPLETION_INDEX
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.labels['batch.kubernetes.io/job-completion-index']
        image: i:1
      hostname: w-0
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        Ready: False, 00:01
      container:
        state:
          terminated:
            finishedAt: 00:01
            startedAt: 00:00
      phase: Succeeded
  events:
    Job Normal Completed: true
    Job Normal SuccessfulCreate: true
    Job Normal SuccessfulDelete: true
