program:
  backsOff: false
  nodes: 1
  steps: []
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: a-job-whose-name-is-so-long-that-its-pods-names-must-be-cut
    spec:
      completionMode: Indexed
      completions: 1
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
  Job a-job-whose-name-is-so-long-that-its-pods-names-must-be-cut:
  - metadata:
      labels:
        app: w
    status:
      active: 1
      startTime: time
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod a-job-whose-name-is-so-long-that-its-pods-names-must-be-0-*:
  - metadata:
      annotations:
        batch.kubernetes.io/job-completion-index: '0'
      finalizers:
      - batch.kubernetes.io/job-tracking
      generateName: a-job-whose-name-is-so-long-that-its-pods-names-must-be-0-
      labels:
        app: w
        batch.kubernetes.io/job-completion-index: '0'
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Job
        name: a-job-whose-name-is-so-long-that-its-pods-names-must-be-cut
    spec:
      container:
        env:
        - name: JOB_COMPLETION_INDEX
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.labels['batch.kubernetes.io/job-completion-index']
        image: i:1
      hostname: a-job-whose-name-is-so-long-that-its-pods-names-must-be-cut-0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      phase: Pending
  events:
    Job Normal SuccessfulCreate: true
