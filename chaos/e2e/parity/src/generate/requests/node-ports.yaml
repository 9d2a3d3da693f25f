# Two Services compete for node ports. `${x}`, `${y}` and `${h}` are ports that the server has allocated. They are numbers,
# so the bodies that have them are YAML text.
name: NodePorts

words:
  all: ["/api/v1/namespaces/@namespace@/services"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  name: [a, b]
  yaml: ["Content-Type: application/yaml"]
  saving: ["Save: x /spec/ports/0/nodePort\nSave: y /spec/ports/1/nodePort\nSave: h /spec/healthCheckNodePort"]
  number: ["0", "0", "0", "0", "${x}", "${x}", "${y}", "${h}"]
  type: [NodePort, NodePort, LoadBalancer, LoadBalancer, LoadBalancer, ClusterIP]
  first: ["{name: p, port: 80, nodePort: @number@}"]
  second: ["{name: q, port: 81, nodePort: @number@}", "{name: q, port: 80, protocol: UDP, nodePort: @number@}", "{name: r, port: 81, protocol: UDP, nodePort: @number@}"]
  ports: ["[@first@]", "[@first@, @second@]", "[@first@, @second@]", "[@second@, @first@]"]
  traffic: ["", "", "externalTrafficPolicy: Local,", "externalTrafficPolicy: Local, healthCheckNodePort: @number@,", "externalTrafficPolicy: Cluster,"]
  allocating: ["", "", "", "", "", "allocateLoadBalancerNodePorts: false,"]
  spec: ["spec: {@traffic@ @allocating@ type: @type@, ports: @ports@}"]
  a: ["{apiVersion: v1, kind: Service, metadata: {name: a}, @spec@}"]
  b: ["{apiVersion: v1, kind: Service, metadata: {name: b}, @spec@}"]

parts:
  - &ports [{name!: p, port!: 80}, {name!: q, port!: {any: [80, 81]}, protocol!: UDP}]

needs:
  - [services, {apiVersion!: v1, kind!: Service, metadata!: {name!: a, namespace!: "@namespace@"}, spec!: {type!: NodePort, ports!: *ports}}]

requests:
  read the ports: {line: "GET @all@/a", headers: "@saving@"}
  replace the first Service: {line: "PUT @all@/a?fieldManager=one", headers: "@yaml@\n@saving@", body: "@a@"}
  try to replace the first Service: {line: "PUT @all@/a?@as@", headers: "@yaml@", body: "@a@"}
  replace the first Service without its node ports:
    line: PUT @all@/a?fieldManager=one
    headers: "@saving@"
    body: {metadata!: {name!: a}, spec!: {type!: NodePort, ports!: *ports}}
  apply the first Service: {line: "PATCH @all@/a?fieldManager=two&force=true", headers: "Content-Type: application/apply-patch+yaml", body: "@a@"}
  create the second Service: {line: "POST @all@?@as@", headers: "@yaml@", body: "@b@"}
  replace the second Service: {line: "PUT @all@/b?@as@", headers: "@yaml@", body: "@b@"}
  change how a Service is exposed:
    line: PATCH @all@/@name@?@as@
    headers: "Content-Type: application/merge-patch+json"
    body: {spec!: {type: "@type@", externalTrafficPolicy: {any: [Local, Cluster]}, allocateLoadBalancerNodePorts: {any: [true, false, null]}}}
  delete the second Service: {line: "DELETE @all@/b"}
