program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event: copied
      pick: 1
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
      ready: 2
      startTime: time
      terminating: 1
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod w-0-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '0'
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
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  Pod w-1-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '1'
      deletionTimestamp: time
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
      phase: Pending
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '1'
      finalizers:
      - batch.kubernetes.io/job-tracking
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
        Ready: True, 00:00
      container:
        state:
          running:
            startedAt: 00:00
      phase: Running
  events:
    Job Normal SuccessfulCreate: true
    Job Normal SuccessfulDelete: true
