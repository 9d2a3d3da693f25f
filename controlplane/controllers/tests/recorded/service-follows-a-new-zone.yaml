program:
  backsOff: false
  nodes: 1
  steps:
  - create:
      kind: Pod
      metadata:
        annotations:
          ip: 10.1.0.1
        labels:
          app: w
        name: a
      spec:
        automountServiceAccountToken: false
        containers:
        - image: i
          name: c
  - start
  - node:
      patch:
        metadata:
          labels:
            topology.kubernetes.io/zone: z
      pick: 0
  workload:
    apiVersion: v1
    kind: Service
    metadata:
      name: w
    spec:
      ports:
      - port: 80
      selector:
        app: w
state:
  EndpointSlice w-*:
  - metadata:
      labels:
        endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io
        kubernetes.io/service-name: w
      owners:
      - blockOwnerDeletion: true
        controller: true
        kind: Service
        name: w
    spec:
      addressType: IPv4
      endpoints:
      - addresses:
        - 10.1.0.1
        conditions:
          ready: true
          serving: true
        nodeName: node0
        targetRef: a
        zone: z
      ports:
      - port: 80
        protocol: TCP
  Endpoints w:
  - metadata:
      labels:
        endpoints.kubernetes.io/managed-by: endpoint-controller
    spec:
    - address:
        ip: 10.1.0.1
        nodeName: node0
        targetRef: a
      isReady: true
      port:
        port: 80
        protocol: TCP
  Node node0:
  - metadata:
      labels:
        program: ns
        topology.kubernetes.io/zone: z
  Pod a:
  - metadata:
      annotations:
        ip: 10.1.0.1
      labels:
        app: w
    spec:
      container:
        image: i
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
  events: {}
