# Users with random roles: their requests, the permissions that they grant, and reviews.
name: Users

words:
  in: ["/api/v1/namespaces/@namespace@"]
  rbac: ["/apis/rbac.authorization.k8s.io/v1/namespaces/@namespace@"]
  reviews: [/apis/authorization.k8s.io/v1]
  dry: ["dryRun=All&fieldManager=one"]
  user: [u, u, u, U, "system:serviceaccount:@namespace@:a", "system:serviceaccount:@namespace@:A"]
  group: [g, g, "system:serviceaccounts:@namespace@", "system:authenticated"]
  as: ["Impersonate-User: @user@", "Impersonate-User: @user@\nImpersonate-Group: @group@"]
  more: ["", "Impersonate-Uid: 1", "Impersonate-Extra-A%2fB: x", "Impersonate-Extra-k: y", "Impersonate-Group: system:unauthenticated", "Impersonate-Group: g"]
  verb: ["*", "*", get, list, create, update, patch, delete, deletecollection]
  resource: ["*", configmaps, configmaps, serviceaccounts, serviceaccounts/token, "*/token", "serviceaccounts/*", namespaces]
  name: [a, a, b, "*"]
  object: ["@in@", "@in@/configmaps/a", "@in@/configmaps/b", "@in@/configmaps?@selector@&@page@"]
  # A client can make this token itself. It starts before the first name, at the latest version.
  page: ["", continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6LTEsInN0YXJ0IjoiMCJ9]
  selector: ["", fieldSelector=metadata.name=a, fieldSelector=metadata.name=b, fieldSelector=metadata.name!=a, "fieldSelector=metadata.name=a,metadata.name=b"]
  patch: [merge-patch+json, apply-patch+yaml]
  role: [first, second]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &map {apiVersion!: v1, kind!: ConfigMap, metadata!: *a}
  - &rule {apiGroups!: [{any: ["", "", "", "*", apps]}], resources!: ["@resource@", "@resource@"], verbs!: ["@verb@", "@verb@"], resourceNames: ["@name@"]}
  - &granting {apiGroups!: [rbac.authorization.k8s.io], resources!: {all: [roles, rolebindings]}, verbs!: {all: [create, patch]}}
  - &exempting {apiGroups!: [rbac.authorization.k8s.io], resources!: [roles, clusterroles], verbs!: [bind, escalate], resourceNames: ["@role@"]}
  - &role {apiVersion!: rbac.authorization.k8s.io/v1, kind!: Role, rules!: [*rule, *rule]}
  - &binding
    apiVersion!: rbac.authorization.k8s.io/v1
    kind!: RoleBinding
    subjects!: [{kind!: User, name!: u}, {kind!: Group, name!: "@group@"}, {kind!: ServiceAccount, name!: a, namespace: "@namespace@"}]
  - &requirement {key!: {any: [k, k, k, "", "a b"]}, operator!: {any: [In, In, NotIn, Exists, Other]}, values: [x, y]}
  - &selector {any: [null, null, {rawSelector!: {any: [k=x, "(", ""]}}, {requirements!: [*requirement, *requirement]}, {rawSelector!: k=x, requirements!: [*requirement]}]}
  - &resource {namespace!: {any: ["@namespace@", "@namespace@", ""]}, verb!: "@verb@", resource!: "@resource@", subresource: token, name: "@name@", fieldSelector: *selector, labelSelector: *selector}
  - &path {path!: {any: [/healthz, /metrics, /apis/x, ""]}, verb!: {any: [get, GET]}}
  - &subject {user!: {any: ["@user@", "@user@", ""]}, groups: ["@group@"], extra: {K!: [x]}}
  - &about {any: [{<<: *subject, resourceAttributes!: *resource}, {<<: *subject, resourceAttributes!: *resource}, {<<: *subject, nonResourceAttributes: *path}]}
  - &review {metadata: {any: [{}, {uid!: x}, {namespace!: "@namespace@"}, {namespace!: default}, {name!: x}, {labels!: {k: x}}]}}

needs:
  - [configmaps, *map]
  - [secrets, {apiVersion!: v1, kind!: Secret, metadata!: *a}]
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [roles, {<<: *role, metadata!: {<<: *a, name!: first}, rules!: {all: [*rule, *rule, *rule, *granting, {any: [*rule, *exempting]}]}}]
  - [roles, {<<: *role, metadata!: {<<: *a, name!: second}}]
  - [rolebindings, {<<: *binding, metadata!: *a, roleRef!: {kind!: Role, name!: {any: [first, first, first, first, first, missing]}}}]

requests:
  read: {line: "GET @object@", headers: "@as@"}
  create: {line: "POST @in@/configmaps?@dry@", headers: "@as@", body: *map}
  patch: {line: "PATCH @in@/configmaps/b?@dry@", headers: "@as@\nContent-Type: application/@patch@", body: {<<: *map, metadata!: {name!: b}}}
  delete all: {line: "DELETE @in@/configmaps?dryRun=All&@selector@&@page@", headers: "@as@"}
  token:
    line: POST @in@/serviceaccounts/a/token
    headers: "@as@"
    body: {spec!: {boundObjectRef: {apiVersion: v1, kind!: {any: [Secret, Secret, Pod, ConfigMap]}, name!: {any: [a, a, b]}, uid: x}}}
  create a role: {line: "POST @rbac@/roles?@dry@", headers: "@as@", body: {<<: *role, metadata!: {name!: new}}}
  apply a new role: {line: "PATCH @rbac@/roles/new?@dry@", headers: "@as@\nContent-Type: application/apply-patch+yaml", body: {<<: *role, metadata!: {name!: new}}}
  patch a role:
    line: PATCH @rbac@/roles/@role@?@dry@
    headers: "@as@\nContent-Type: application/merge-patch+json"
    body: {any: [*role, {metadata!: {labels: {k!: x}, finalizers: [example.com/p]}}]}
  bind:
    line: POST @rbac@/rolebindings?@dry@
    headers: "@as@"
    body: {<<: *binding, metadata!: {name!: new}, roleRef!: {kind!: {any: [Role, Role, ClusterRole]}, name!: {any: ["@role@", "@role@", new, "system:discovery"]}}}
  review: {line: "POST @reviews@/subjectaccessreviews", body: {<<: *review, spec!: *about}}
  local review: {line: "POST @reviews@/namespaces/@namespace@/localsubjectaccessreviews", body: {<<: *review, spec!: *about}}
  own review: {line: "POST @reviews@/selfsubjectaccessreviews", headers: "@as@", body: {<<: *review, spec!: {resourceAttributes!: *resource}}}
  who: {line: POST /apis/authentication.k8s.io/v1/selfsubjectreviews, headers: "@as@\n@more@\n@more@", body: *review}
