program:
  backsOff: false
  nodes: 1
  steps:
  - node:
      patch:
        metadata:
          labels:
            topology.kubernetes.io/zone: z
      pick: 0
  - create:
      kind: Pod
      metadata:
        annotations:
          ip: 10.1.0.2
        labels:
          app: w
        name: b
      spec:
        automountServiceAccountToken: false
        containers:
        - image: i
          name: c
          ports:
          - containerPort: 81
            name: web
        hostname: h
        subdomain: w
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
          ports:
          - containerPort: 82
            name: web
  - start
  - patch:
      spec:
        ports:
        - appProtocol: http
          name: a
          port: 80
          targetPort: web
        - name: b
          port: 53
  - pod:
      event:
        is: evicted
      pick: 2
  - pod:
      event: deleted
      pick: 0
  workload:
    apiVersion: v1
    kind: Service
    metadata:
      labels: {}
      name: w
    spec:
      clusterIP: None
      ports:
      - name: b
        port: 53
        protocol: UDP
        targetPort: web
      - appProtocol: http
        name: a
        port: 80
      selector:
        app: w
      trafficDistribution: PreferSameNode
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
        - 10.1.0.2
        conditions:
          serving: true
          terminating: true
        hostname: h
        nodeName: node0
        targetRef: b
        zone: z
      ports:
      - appProtocol: http
        name: a
        port: 81
        protocol: TCP
      - name: b
        port: 53
        protocol: TCP
  Endpoints w:
  - metadata:
      labels:
        endpoints.kubernetes.io/managed-by: endpoint-controller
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
        topology.kubernetes.io/zone: z
    spec:
      container:
        image: i
      nodeName: node0
      tolerations:
      - effect:NoExecute,key:node.kubernetes.io/not-ready,operator:Exists
      - effect:NoExecute,key:node.kubernetes.io/unreachable,operator:Exists
    status:
      conditions:
        DisruptionTarget: 'True'
        Ready: False, 00:05
      container:
        state:
          terminated:
            exitCode: 137
            finishedAt: 00:05
            startedAt: 00:00
      phase: Failed
  Pod b:
  - metadata:
      annotations:
        ip: 10.1.0.2
      deletionTimestamp: time
      labels:
        app: w
        topology.kubernetes.io/zone: z
    spec:
      container:
        image: i
      hostname: h
      nodeName: node0
      subdomain: w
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
