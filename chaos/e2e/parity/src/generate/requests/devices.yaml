# A user with random permissions allocates, reserves and releases a device claim, and reports on its devices.
name: Devices

words:
  claims: ["/apis/resource.k8s.io/v1/namespaces/@namespace@/resourceclaims"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  user: ["", "Impersonate-User: @namespace@"]
  merge: ["Content-Type: application/merge-patch+json"]
  driver: [a.example.com, a.example.com, b.example.com]

parts:
  - &own {name!: "@namespace@"}
  - &a {name!: a, namespace!: "@namespace@"}
  - &group {apiGroups!: [resource.k8s.io]}
  - &class {deviceClassName!: x}
  - &requests {all: [{name!: r, exactly!: *class}, {name!: s, firstAvailable!: [{<<: *class, name!: t}]}]}
  - &device {driver!: "@driver@", pool!: p, device!: {any: [d, d, e]}}
  - &result {<<: *device, request!: {any: [r, r, r, s/t, s, x]}, adminAccess: {any: [true, false, false]}}
  - &allocation
    devices!: {results!: [*result, *result], config: [{source!: FromClaim, requests: [r, s/t], opaque!: {driver!: "@driver@", parameters!: {k!: x}}}]}
    nodeSelector: {nodeSelectorTerms!: [{matchFields!: [{key!: metadata.name, operator!: In, values!: [x]}]}]}
  - &consumers [{resource!: pods, name!: x, uid!: x}, {resource!: pods, name!: y, uid!: {any: [x, y, y]}}]
  - &report {line: "PATCH @claims@/a/status?@as@", headers: "@merge@\n@user@"}

needs:
  - [resourceclaims, {apiVersion!: resource.k8s.io/v1, kind!: ResourceClaim, metadata!: {<<: *a, finalizers!: [example.com/p]}, spec!: {devices!: {requests!: *requests}}}]
  - - clusterroles
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: ClusterRole
      metadata!: *own
      rules!:
        all:
          - {<<: *group, resources!: {all: [resourceclaims, resourceclaims/status]}, verbs!: ["*"]}
          - {<<: *group, resources!: [resourceclaims/binding], verbs!: {any: [{all: [update, patch]}, [get]]}, resourceNames: [a]}
          - <<: *group
            resources!: [resourceclaims/driver]
            verbs!: {any: [{all: ["arbitrary-node:update", "arbitrary-node:patch"]}, {all: ["associated-node:update", "associated-node:patch"]}, ["*"]]}
            resourceNames: ["@driver@"]
  - - clusterrolebindings
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: ClusterRoleBinding
      metadata!: *own
      subjects!: [{<<: *own, kind!: User}]
      roleRef!: {<<: *own, kind!: ClusterRole}

requests:
  allow admin access:
    line: PATCH /api/v1/namespaces/@namespace@?fieldManager=one
    headers: "@merge@\nPause: 300ms"
    body: {metadata!: {labels!: {resource.kubernetes.io/admin-access!: {any: ["true", "true", "True", null]}}}}
  ask for admin access:
    line: POST @claims@?fieldManager=one&dryRun=All
    body: {metadata!: {name!: b}, spec!: {devices!: {requests!: [{name!: r, exactly!: {<<: *class, adminAccess!: {any: [true, true, false]}}}]}}}
  allocate devices: {<<: *report, body: {status!: {allocation!: *allocation, reservedFor: *consumers}}}
  allocate one device: {<<: *report, body: {status!: {allocation!: {devices!: {results!: [{driver!: a.example.com, pool!: p, device!: d, request!: r}]}}}}}
  reserve the claim: {<<: *report, body: {status!: {reservedFor!: {any: [*consumers, null]}}}}
  release the claim: {<<: *report, body: {status!: {allocation!: null, reservedFor: null, devices: null}}}
  report on devices:
    <<: *report
    body: {status!: {devices!: {any: [null, [{<<: *device, data: {k!: {any: [x, y]}}, networkData: {ips!: [192.0.2.1/24, "2001:db8::1/64"]}}]]}}}
  delete the claim: {line: "DELETE @claims@/a", body: {dryRun!: {any: [[All], [All], null]}}}
  show the claim: {line: "GET @claims@/a?includeObject=None", headers: "Accept: application/json;as=Table;g=meta.k8s.io;v=v1"}
