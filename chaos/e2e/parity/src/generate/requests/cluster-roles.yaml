# A user with a random ClusterRole grants permissions in the whole cluster. New roles and bindings are dry runs.
name: ClusterRoles

words:
  rbac: [/apis/rbac.authorization.k8s.io/v1]
  as: ["Impersonate-User: @namespace@"]
  dry: ["dryRun=All&fieldManager=one"]
  role: ["@namespace@", "@namespace@-other"]
  group: ["", "", apps, "*"]
  resource: ["*", nodes, nodes, nodes/status, "*/status", "nodes/*", pods]
  verb: ["*", "*", get, get, list]
  path: ["*", /x, /x, /x/, "/x*", "/x/*", /x/y]

parts:
  - &own {name!: "@namespace@"}
  - &rule
    any:
      - {apiGroups!: ["@group@", "@group@"], resources!: ["@resource@", "@resource@"], verbs!: ["@verb@", "@verb@"], resourceNames: [a, b]}
      - {nonResourceURLs!: ["@path@", "@path@"], verbs!: ["@verb@", "@verb@"]}
  - &granting {apiGroups!: [rbac.authorization.k8s.io], resources!: ["*"], verbs!: {all: [create, patch]}}
  - &exempting {apiGroups!: [rbac.authorization.k8s.io], resources!: [clusterroles, roles], verbs!: [bind, escalate], resourceNames: ["@role@"]}
  - &everything {apiGroups!: ["*"], resources!: ["*"], verbs!: ["*"]}
  - &role {apiVersion!: rbac.authorization.k8s.io/v1, kind!: ClusterRole, rules!: [*rule, *rule]}
  - &aggregating {aggregationRule!: {clusterRoleSelectors!: [{matchLabels!: {k!: none}}]}}
  - &binding
    apiVersion!: rbac.authorization.k8s.io/v1
    kind!: ClusterRoleBinding
    metadata!: *own
    subjects!: [{<<: *own, kind!: User}]
    roleRef!: {<<: *own, kind!: ClusterRole}
  - &new-binding {metadata!: {name!: new}, subjects!: [{kind!: User, name!: u}], roleRef!: {kind!: ClusterRole, name!: {any: ["@role@", "@role@", missing]}}}

needs:
  - [clusterroles, {<<: *role, metadata!: *own, rules!: {all: [*rule, *rule, *rule, *granting, {any: [*rule, *rule, *exempting, *exempting, *everything]}]}}]
  - [clusterroles, {<<: *role, metadata!: {name!: "@namespace@-other"}}]
  - [clusterrolebindings, *binding]

requests:
  create a ClusterRole:
    line: POST @rbac@/clusterroles?@dry@
    headers: "@as@"
    body: {any: [&new {<<: *role, metadata!: {name!: new}}, *new, *new, {<<: *aggregating, metadata!: {name!: new}}]}
  patch a ClusterRole:
    line: PATCH @rbac@/clusterroles/@role@?@dry@
    headers: "@as@\nContent-Type: application/merge-patch+json"
    body: {any: [*role, *role, *aggregating, {metadata!: {labels: {k!: x}, finalizers: [example.com/p]}}]}
  bind everywhere: {line: "POST @rbac@/clusterrolebindings?@dry@", headers: "@as@", body: *new-binding}
  bind in a namespace: {line: "POST @rbac@/namespaces/@namespace@/rolebindings?@dry@", headers: "@as@", body: *new-binding}
  patch the binding:
    line: PATCH @rbac@/clusterrolebindings/@namespace@?@dry@
    headers: "@as@\nContent-Type: application/merge-patch+json"
    body: {subjects: [{kind!: Group, name!: g}]}
  review a permission:
    line: POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
    headers: "@as@"
    body:
      spec!:
        any:
          - {nonResourceAttributes!: {path!: "@path@", verb!: "@verb@"}}
          - {resourceAttributes!: {group!: "@group@", resource!: "@resource@", subresource: status, verb!: "@verb@", name: a, namespace: x}}
