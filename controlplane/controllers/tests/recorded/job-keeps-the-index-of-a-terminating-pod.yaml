program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event: deleted
      pick: 0
  - pod:
      event:
        is:
          exited: 0
      pick: 1
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      completionMode: Indexed
      completions: 3
      manualSelector: true
      parallelism: 2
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
      active: 1
      completedIndexes: '1'
      startTime: time
      succeeded: 1
      terminating: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '0'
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
        Ready: False, 00:01
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  Pod w-1-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '1'
      generateName: w-1-
      labels:
        app: w
        batch.kubernetes.io/job-completion-index: '1'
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
      hostname: w-1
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
            finishedAt: 00:02
            startedAt: 00:00
      phase: Succeeded
  Pod w-2-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '2'
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: w-2-
      labels:
        app: w
        batch.kubernetes.io/job-completion-index: '2'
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
      hostname: w-2
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  events:
    Job Normal SuccessfulCreate: true
