# Which permission each path needs, and the tokens of service accounts. No pod has a node, so no request leaves the server.
name: Subresources

words:
  in: ["/api/v1/namespaces/@namespace@"]
  as: ["Impersonate-User: u"]
  verb: ["*", get, get, list, watch, create, update, patch, delete]
  resource: [pods, pods, "pods/@below@", "pods/@below@", "*/@below@", "namespaces/@own@", namespaces, "*"]
  below: [status, log, exec, attach, portforward, proxy, eviction, binding, resize, ephemeralcontainers]
  own: [status, finalize]
  path: ["@in@/pods/@name@@end@", "@in@/pods/@name@/@below@@end@", "@in@/pods/@name@/@below@@end@", "@in@/@own@@end@", "@in@/namespaces/default"]
  name: [a, a, a, b, "a:80"]
  end: ["", "", "", /, /x]
  write: [POST, PUT]
  option: ["", watch=1, "container=c&stdout=1&command=x", container=x, ports=80, ports=x]
  selector: ["", fieldSelector=metadata.name=a, fieldSelector=metadata.name=b]
  watch: ["@in@/pods?watch=1", "/api/v1/watch/namespaces/@namespace@/pods/a?"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &pod {apiVersion!: v1, kind!: Pod, spec!: {serviceAccountName!: {any: [a, a, b]}, automountServiceAccountToken!: false, containers!: [{name!: c, image!: i}]}}
  - &rule {apiGroups!: [""], resources!: ["@resource@", "@resource@"], verbs!: ["@verb@", "@verb@"], resourceNames: [a]}
  - &audiences [x, "https://kubernetes.default.svc.cluster.local", ""]
  - &bound {apiVersion!: v1, kind!: {any: [Pod, Pod, Secret, Node]}, name!: a, uid: "${pods}"}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: {<<: *a, name!: b}}]
  - [secrets, {apiVersion!: v1, kind!: Secret, metadata!: *a}]
  - [pods, {<<: *pod, metadata!: {<<: *a, name!: b}}]
  - [pods, {<<: *pod, metadata!: *a}]
  - [roles, {apiVersion!: rbac.authorization.k8s.io/v1, kind!: Role, metadata!: *a, rules!: {all: [*rule, *rule, *rule, *rule]}}]
  - - rolebindings
    - {apiVersion!: rbac.authorization.k8s.io/v1, kind!: RoleBinding, metadata!: *a, subjects!: [{kind!: User, name!: u}], roleRef!: {kind!: Role, name!: a}}

requests:
  get: {line: "GET @path@?@option@", headers: "@as@"}
  delete: {line: "DELETE @path@?dryRun=All", headers: "@as@"}
  write: {line: "@write@ @path@?dryRun=All&fieldManager=one&@option@", headers: "@as@", body: {metadata!: *a}}
  patch:
    line: PATCH @path@?dryRun=All&fieldManager=one
    headers: "@as@\nContent-Type: application/merge-patch+json"
    body: {metadata!: {labels!: {k!: x}}}
  watch: {line: "GET @watch@&timeoutSeconds=1&@selector@", headers: "@as@"}
  token:
    line: POST @in@/serviceaccounts/a/token
    headers: "Save: token /status/token"
    body: {spec!: {audiences: *audiences, expirationSeconds: {any: [599, 600, 3607]}, boundObjectRef: *bound}}
  review the token:
    line: POST /apis/authentication.k8s.io/v1/tokenreviews
    body: {spec!: {token!: "${token}", audiences: *audiences}}
