# The cells of `kubectl get` that summarize several fields, for kinds other than pods.
name: Rows

words:
  core: ["/api/v1/namespaces/@namespace@"]
  dry: ["fieldManager=one&dryRun=All&includeObject=None"]
  table: ["Accept: application/json;as=Table;g=meta.k8s.io;v=v1"]
  merge: ["@table@\nContent-Type: application/merge-patch+json"]
  time: ["2001-01-01T00:00:00Z", "2001-01-01T00:03:10Z", "2001-01-03T05:00:00Z", "2011-01-01T00:00:00Z"]
  moment: ["2001-01-01T00:00:00.000000Z", "2011-01-01T00:00:00.000000Z"]
  address: [192.0.2.1, 192.0.2.2, 192.0.2.3, 192.0.2.10, "2001:db8::1"]
  host: [a.example.com, b.example.com, a-long-name-for-a-host.example.com]
  one: ["", /a]
  included: [None, Metadata, Object]
  workloads: [deployments, replicasets, daemonsets, statefulsets]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &new {name!: b}
  - &xy {any: [x, y]}
  - &count {any: [0, 1, 2]}
  - &truth {any: ["True", "False", Unknown]}
  - &patch {headers: "@merge@"}
  - &post {headers: "@table@"}
  - &selector {matchLabels: {k: x, l!: y}, matchExpressions: [{key!: k, operator!: {any: [In, NotIn]}, values!: [y, x]}, {key!: m, operator!: {any: [Exists, DoesNotExist]}}]}
  - &entry {any: [{ip!: "@address@", hostname: "@host@"}, {hostname!: "@host@"}]}
  - &balancer {loadBalancer!: {ingress: [*entry, *entry, *entry]}}
  - &ports [{name!: p, port!: 80}, {name!: q, port!: 81, protocol: UDP}, {name!: r, port!: 82}, {name!: s, port!: 83}]
  - &ips [{ip!: "@address@"}, {ip!: "@address@"}, {ip!: "@address@"}]
  - &endpoint {addresses!: [192.0.2.1, 192.0.2.2, 192.0.2.3]}
  - &rule {host: "@host@"}
  - &ingress {ingressClassName: x, defaultBackend!: {service!: {name!: x, port!: {number!: 80}}}, rules: [*rule, *rule, *rule, *rule, *rule], tls: [{hosts: ["@host@"]}]}
  - &metric {name!: m}
  - &target {kind!: Deployment, name!: x, apiVersion!: apps/v1}
  - &average {type!: AverageValue, averageValue!: 1500m}
  - &goal {any: [*average, {type!: Value, value!: 2k}]}
  - &share {any: [*average, {type!: Utilization, averageUtilization!: 50}]}
  - &current {value: "3", averageValue: 500m, averageUtilization: 20}
  - &metrics
    - {type!: Resource, resource!: {name!: cpu, target!: *share}}
    - {type!: ContainerResource, containerResource!: {name!: memory, container!: c, target!: *share}}
    - {type!: Pods, pods!: {metric!: *metric, target!: *average}}
    - {type!: Object, object!: {metric!: *metric, describedObject!: *target, target!: *goal}}
    - {type!: External, external!: {metric!: *metric, target!: *goal}}
  - &measured
    - {type!: Resource, resource!: {name!: cpu, current!: {<<: *current, averageValue!: 500m}}}
    - {type!: ContainerResource, containerResource!: {name!: memory, container!: c, current!: {<<: *current, averageValue!: 500m}}}
    - {type!: Pods, pods!: {metric!: *metric, current!: {averageValue!: 500m}}}
    - {type!: Object, object!: {metric!: *metric, describedObject!: *target, current!: {<<: *current, value!: "3"}}}
    - {type!: External, external!: {metric!: *metric, current!: {<<: *current, value!: "3"}}}
  - &amounts {cpu: "1", limits.cpu: "2", requests.memory: 1Gi, limits.memory: 2Gi, pods!: "3", count/secrets: "4"}
  - &template {metadata!: {labels!: {k!: x, l!: y}}, spec!: {containers!: [{name!: c, image!: i}, {name!: d, image!: j}], nodeSelector: {k: x, l: y}}}
  - &subject {any: [{kind!: {any: [User, Group]}, name!: *xy}, {kind!: ServiceAccount, name!: *xy, namespace: z}]}

needs:
  - [nodes, {apiVersion!: v1, kind!: Node, metadata!: {name!: "@namespace@"}}]
  - [services, {apiVersion!: v1, kind!: Service, metadata!: *a, spec!: {type!: LoadBalancer, allocateLoadBalancerNodePorts!: false, ports!: *ports, externalIPs: [192.0.2.1, 192.0.2.9], selector: {k: x, l: y}}}]
  - [ingresses, {apiVersion!: networking.k8s.io/v1, kind!: Ingress, metadata!: {<<: *a, annotations: {kubernetes.io/ingress.class!: x}}, spec!: *ingress}]
  - [horizontalpodautoscalers, {apiVersion!: autoscaling/v2, kind!: HorizontalPodAutoscaler, metadata!: *a, spec!: {scaleTargetRef!: *target, maxReplicas!: 3, metrics: *metrics}}]
  - [resourcequotas, {apiVersion!: v1, kind!: ResourceQuota, metadata!: *a, spec!: {hard!: {pods!: "3"}}}]

requests:
  show a node:
    <<: *patch
    line: PATCH /api/v1/nodes/@namespace@/status?@dry@
    body:
      metadata: {labels!: {node-role.kubernetes.io/b: "", node-role.kubernetes.io/a: x, kubernetes.io/role: {any: ["", a, c]}}}
      status!:
        conditions: [{type!: Ready, status!: *truth}, {type!: DiskPressure, status!: *truth}]
        addresses: [{type!: InternalIP, address!: 192.0.2.1}, {type!: InternalIP, address!: 192.0.2.2}, {type!: ExternalIP, address!: "@address@"}, {type!: Hostname, address!: x}]
        nodeInfo: {osImage: o, kernelVersion: k, architecture: arm64, containerRuntimeVersion: c, kubeletVersion: v}
  show a cordoned node: {<<: *patch, line: "PATCH /api/v1/nodes/@namespace@?@dry@", body: {spec!: {unschedulable!: true}}}
  show a load balancer: {<<: *patch, line: "PATCH @core@/services/a/status?@dry@", body: {status!: *balancer}}
  show an Ingress: {<<: *patch, line: "PATCH /apis/networking.k8s.io/v1/namespaces/@namespace@/ingresses/a/status?@dry@", body: {status!: *balancer}}
  show an autoscaler:
    <<: *patch
    line: PATCH /apis/autoscaling/v2/namespaces/@namespace@/horizontalpodautoscalers/a/status?@dry@
    body: {status!: {currentReplicas: *count, desiredReplicas!: *count, currentMetrics: *measured}}
  show an autoscaler in v1:
    line: GET /apis/autoscaling/v1/namespaces/@namespace@/horizontalpodautoscalers@one@?includeObject=@included@
    headers: "@table@"
  show a quota: {<<: *patch, line: "PATCH @core@/resourcequotas/a/status?@dry@", body: {status!: {hard: *amounts, used: *amounts}}}
  show Endpoints:
    <<: *post
    line: POST @core@/endpoints?@dry@
    body: {metadata!: *new, subsets: [{addresses!: *ips, ports: *ports}, {notReadyAddresses!: *ips, addresses: *ips, ports: *ports}]}
  show an EndpointSlice:
    <<: *post
    line: POST /apis/discovery.k8s.io/v1/namespaces/@namespace@/endpointslices?@dry@
    body: {metadata!: *new, addressType!: IPv4, endpoints: [*endpoint, *endpoint], ports: {any: [*ports, [{name: p}]]}}
  show an Event:
    <<: *post
    line: POST @core@/events?@dry@
    body:
      metadata!: *new
      involvedObject!: {kind: Pod, name: x, namespace!: "@namespace@", fieldPath: "spec.containers{c}"}
      message: " m "
      source: {component: c, host: h}
      firstTimestamp: "@time@"
      lastTimestamp: "@time@"
      count: *count
      eventTime: "@moment@"
      series: {count!: 2, lastObservedTime!: "@moment@"}
      reportingComponent!: example.com/r
      reportingInstance!: i
      action!: a
      reason!: r
  show a workload:
    <<: *post
    line: POST /apis/apps/v1/namespaces/@namespace@/@workloads@?@dry@
    body: {metadata!: *new, spec!: {selector!: {matchLabels!: {l!: y}, matchExpressions: [{key!: k, operator!: In, values!: {all: [y, x]}}]}, template!: *template}}
  show a NetworkPolicy: {<<: *post, line: "POST /apis/networking.k8s.io/v1/namespaces/@namespace@/networkpolicies?@dry@", body: {metadata!: *new, spec!: {podSelector!: *selector}}}
  show a RoleBinding:
    <<: *post
    line: POST /apis/rbac.authorization.k8s.io/v1/namespaces/@namespace@/rolebindings?@dry@
    body: {metadata!: *new, roleRef!: {kind!: {any: [Role, ClusterRole]}, name!: x}, subjects: [*subject, *subject, *subject]}
