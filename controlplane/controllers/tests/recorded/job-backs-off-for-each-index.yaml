program:
  backsOff: true
  nodes: 1
  steps:
  - start
  - pod:
      event:
        is:
          exited: 1
      pick: 0
  - pod:
      event:
        is:
          exited: 1
      pick: 0
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      backoffLimitPerIndex: 0
      completionMode: Indexed
      completions: 4
      manualSelector: true
      parallelism: 2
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
      active: 2
      failed: 2
      failedIndexes: 0,1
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
            exitCode: 1
            finishedAt: 00:01
            startedAt: 00:00
      phase: Failed
  Pod w-1-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '1'
        batch.kubernetes.io/job-index-failure-count: '0'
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
            exitCode: 1
            finishedAt: 00:02
            startedAt: 00:00
      phase: Failed
  Pod w-2-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '2'
        batch.kubernetes.io/job-index-failure-count: '0'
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
  Pod w-3-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '3'
        batch.kubernetes.io/job-index-failure-count: '0'
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: w-3-
      labels:
        app: w
        batch.kubernetes.io/job-completion-index: '3'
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
      hostname: w-3
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  events:
    Job Normal SuccessfulCreate: true
