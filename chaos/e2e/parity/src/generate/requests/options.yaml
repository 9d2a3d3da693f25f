# The options of reads, writes and deletions, in the query and in the body.
name: Options

words:
  in: ["/api/v1/namespaces/@namespace@"]
  all: ["@in@/configmaps", "@in@/configmaps", "@in@/pods"]
  one: ["@all@/a", "@all@/a", "@all@/b", "@all@/missing"]
  flag: ["true", "false", "False", "1", "0", "", x]
  number: ["0", "-1", "9", "9", "%2B9", "", "1.0", x, "99999999999999999999"]
  labels: ["@label@", "@label@,@label@", "@label@@sign@", "t@sign@@sign@@sign@"]
  label: [t, "!t", t=1, t==x, t!=x, u=, "t+in+(1,x)", "u+notin+()", "t%3E0", "t%3C1", a/b]
  sign: [t, x, "1", "-1", "=", "!", ",", +in+, "(", ")", "(,)", "%3E", +, /]
  fields: ["@field@", "@field@,@field@", ",", "@field@@sign@", "@field@%5C@sign@"]
  field: [metadata.name=a, metadata.name!=a, metadata.name==b, metadata.namespace=, spec.nodeName=, status.phase=Pending, x=y]
  selector: ["labelSelector=@labels@", "fieldSelector=@fields@"]
  read:
    - ""
    - labelSelector=@label@
    - limit=@number@
    - timeoutSeconds=@number@
    - timeout=@duration@
    - resourceVersion=@version@
    - resourceVersionMatch=@match@
    - continue=@token@
    - sendInitialEvents=@flag@
    - allowWatchBookmarks=@flag@
    - export=@flag@
    - pretty=@flag@
    - watch=false
  duration: [30s, "30", "0", "", x]
  version: ["", "-1", x]
  match: ["", Exact, NotOlderThan, x]
  token: ["", x, e30]
  policy: [Orphan, Foreground, Background, orphan, ""]
  dry: [dryRun=All, dryRun=All, dryRun=All, "dryRun=All&dryRun=All", "dryRun=All&dryRun=", dryRun=, dryRun, dryRun=all, ""]
  deletion:
    - ""
    - gracePeriodSeconds=@number@
    - orphanDependents=@flag@
    - propagationPolicy=@policy@
    - uid=@uid@
    - resourceVersion=@uid@
    - fieldValidation=x
  uid: ["1", ""]
  write: ["", "", "@dry@", "fieldValidation=@validation@", "force=@flag@", "fieldManager=@manager@"]
  validation: [Strict, Warn, Ignore, strict, ""]
  manager: [two, "", a%0Ab, "%C3%A9", "a+b"]
  patch: [merge-patch+json, strategic-merge-patch+json, apply-patch+yaml]
  log: ["", container=c, container=x, "tailLines=@number@", "limitBytes=@number@", "sinceSeconds=@number@", sinceTime=x, sinceTime=, "sinceTime=2020-01-01T00:00:00Z", "timestamps=@flag@"]

parts:
  - &a {name!: a, namespace!: "@namespace@", labels!: {t!: "1", u: ""}}
  - &b {name!: b, namespace!: "@namespace@", labels: {t!: x}, finalizers: [example.com/p]}
  - &map {apiVersion!: v1, kind!: ConfigMap}
  - &spec {automountServiceAccountToken!: false, containers!: [{name!: c, image!: i}]}
  - &written {<<: *map, metadata!: {name!: a}, data!: {k!: {any: [x, y]}}, unknown: 1}
  - &deletion
    any:
      - {dryRun!: {any: [[All], [All], [All], [All, ""], All, []]}, gracePeriodSeconds: {any: [0, -1, 5, 1.5]}}
      - {dryRun!: [All], preconditions!: {uid: "@uid@", resourceVersion: "@uid@"}}
      - {dryRun!: [All], propagationPolicy: "@policy@", orphanDependents: {any: [true, false]}}
      - {dryRun!: [All], apiVersion: {any: [v1, meta.k8s.io/v1, apps/v1, x/v9]}, kind: {any: [DeleteOptions, DeleteOptions, Pod]}}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: {name!: default, namespace!: "@namespace@"}}]
  - [configmaps, {<<: *map, metadata!: *a}]
  - [configmaps, {<<: *map, metadata!: *b}]
  - [pods, {apiVersion!: v1, kind!: Pod, metadata!: *a, spec!: *spec}]
  - [pods, {apiVersion!: v1, kind!: Pod, metadata!: *b, spec!: {<<: *spec, nodeName!: n}}]

requests:
  select: {line: "GET @all@?@selector@"}
  list: {line: "GET @all@?@read@&@read@"}
  get: {line: "GET @one@?@read@"}
  log: {line: "GET @in@/pods/a/log?@log@&@log@"}
  create: {line: "POST @in@/configmaps?@write@&@write@&fieldManager=one", headers: &agent "User-Agent: agent/1", body: {<<: *written, metadata!: {name!: {any: [a, c, d]}}}}
  update: {line: "PUT @in@/configmaps/a?@write@&@write@&fieldManager=one", headers: *agent, body: *written}
  patch: {line: "PATCH @in@/configmaps/a?@write@&@write@&fieldManager=one", headers: "User-Agent: agent/1\nContent-Type: application/@patch@", body: *written}
  # A deletion has a query or a body, because we honor both by intent.
  delete: {line: "DELETE @one@?@dry@&@deletion@&@deletion@"}
  delete with a body: {line: "DELETE @one@", body: *deletion}
  delete all: {line: "DELETE @all@?@dry@&@deletion@"}
  delete some: {line: "DELETE @all@?dryRun=All&@read@"}
  delete all with a body: {line: "DELETE @all@?labelSelector=@label@&resourceVersion=", body: *deletion}
  eviction:
    line: POST @in@/pods/b/eviction?dryRun=All
    body: {apiVersion!: {any: [policy/v1, policy/v1beta1]}, kind!: Eviction, metadata!: {name!: b}, deleteOptions!: *deletion}
