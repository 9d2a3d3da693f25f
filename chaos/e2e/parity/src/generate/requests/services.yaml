# One Service changes its type, addresses and families. `${ip}` is the cluster IP that it had last.
name: Service

words:
  all: ["/api/v1/namespaces/@namespace@/services"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  saving: ["Save: ip /spec/clusterIP"]

parts:
  - &ports {all: [{name!: a, port!: 80}]}
  - &choices
    type: {any: [ClusterIP, ClusterIP, ClusterIP, NodePort, LoadBalancer]}
    selector: {app!: x}
    ipFamilyPolicy: {any: [SingleStack, SingleStack, PreferDualStack, PreferDualStack, RequireDualStack]}
    ipFamilies: {any: [{all: [IPv4]}, {all: [IPv4]}, {all: [IPv6]}, [IPv4, IPv6], [IPv4, IPv6], {all: []}]}
  - &new {any: [{<<: *choices, ports!: *ports}, {<<: *choices, ports!: *ports, clusterIP!: None}]}
  - &changed
    any:
      - {<<: *choices, ports!: *ports}
      - {<<: *choices, ports!: *ports}
      - {<<: *choices, ports!: *ports, clusterIP!: {any: [None, "${ip}", ""]}}
      - {<<: *choices, ports!: *ports, clusterIP!: None, clusterIPs!: {any: [[None], [None, "fd00::1"]]}}
      - {<<: *choices, ports!: *ports, clusterIP!: "${ip}", clusterIPs!: {any: [["${ip}"], ["${ip}", "fd00::1"], [x]]}}
  - &service {apiVersion!: v1, kind!: Service, metadata!: {name!: a}}

needs: []

requests:
  create a Service: {line: "POST @all@?fieldManager=one", headers: "@saving@", body: {<<: *service, spec!: *new}}
  apply a Service:
    line: PATCH @all@/a?fieldManager=two&force=true
    headers: "Content-Type: application/apply-patch+yaml\n@saving@"
    body: {<<: *service, spec!: *new}
  replace a Service: {line: "PUT @all@/a?@as@", body: {<<: *service, spec!: *changed}}
  change a Service:
    line: PATCH @all@/a?@as@
    headers: "Content-Type: application/merge-patch+json"
    body: {spec!: *changed}
  clear a Service's fields:
    line: PATCH @all@/a?@as@
    headers: "Content-Type: application/merge-patch+json"
    body: {spec!: {any: [{selector: null, ipFamilies: null}, {ipFamilyPolicy: null, ipFamilies: null}, {clusterIP: null, clusterIPs: null}]}}
  delete a Service: {line: "DELETE @all@/a"}
