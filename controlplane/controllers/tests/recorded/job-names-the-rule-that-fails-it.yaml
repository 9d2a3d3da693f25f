program:
  backsOff: false
  nodes: 1
  steps:
  - start
  - pod:
      event:
        is:
          exited: 42
      pick: 0
  workload:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: w
    spec:
      manualSelector: true
      podFailurePolicy:
        rules:
        - action: Ignore
          onPodConditions:
          - type: DisruptionTarget
        - action: FailJob
          onExitCodes:
            operator: In
            values:
            - 42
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
      conditions:
        Failed: True, PodFailurePolicy, Container c for pod ns/w-* failed with exit code 42 matching FailJob rule at index 1
        FailureTarget: True, PodFailurePolicy, Container c for pod ns/w-* failed with exit code 42 matching FailJob rule at index 1
      failed: 1
      startTime: time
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
        Ready: False, 00:01
      container:
        state:
          terminated:
            exitCode: 42
            finishedAt: 00:01
            startedAt: 00:00
      phase: Failed
  events:
    Job Normal SuccessfulCreate: true
    Job Warning PodFailurePolicy: true
