program:
  backsOff: false
  nodes: 1
  steps:
  - create:
      kind: Pod
      metadata:
        labels:
          app: w
        name: a
      spec:
        automountServiceAccountToken: false
        containers:
        - image: i:1
          name: c
  - start
  - pod:
      event: drained
      pick: 0
  workload:
    apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata:
      name: w
    spec:
      selector:
        matchLabels:
          app: w
state:
  Node node0:
  - metadata:
      labels:
        program: ns
  Pod a:
  - metadata:
      labels:
        app: w
    spec:
      container:
        image: i:1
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
  PodDisruptionBudget w:
  - metadata: {}
    status:
      conditions:
        DisruptionAllowed: False, InsufficientPods
      currentHealthy: 1
      isObserved: true
  events:
    PodDisruptionBudget Normal NoPods: true
  refusal: 429
