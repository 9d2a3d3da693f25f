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
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '0'
        batch.kubernetes.io/job-index-failure-count: '0'
      deletionTimestamp: time
      finalizers:
      - batch.kubernetes.io/job-tracking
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
        Ready: False, 00:02
      container:
        state:
          terminated:
            exitCode: 137
            finishedAt: 00:02
            startedAt: 00:00
      phase: Failed
  events:
    Job Normal SuccessfulCreate: true
