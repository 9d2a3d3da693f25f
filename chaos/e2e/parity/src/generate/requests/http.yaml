# Methods, paths and media types.
name: HTTP

words:
  in: ["/api/v1/namespaces/@namespace@"]
  set: ["/apis/apps/v1/namespaces/@namespace@/replicasets"]
  read: ["@in@/configmaps", "@in@/configmaps/a", "@in@/configmaps/missing", "@set@/a/status", "@set@/a/scale"]
  path:
    - "@in@/configmaps@rest@"
    - "@in@/configmaps@rest@"
    - "@set@@rest@"
    - "@set@@rest@"
    - "@in@/@other@"
    - /api/v1/configmaps/a
    - /apis/apps/v9/namespaces/@namespace@/replicasets
  rest: ["", /, /a, /a/, /A, /a/status, /a/status/, /a/status/x, /a/scale, /a/x, /%61, /a%20b, /a%25, /a:b]
  other: [nodes, nodes/a, configmap, ConfigMaps, bindings, bindings/a, pods/a/eviction, pods/a/binding, serviceaccounts/a/token]
  write: [POST, PUT]
  accept: ["@type@", "@type@", "@type@@weight@,@type@@weight@", "@type@ , @type@", "*/*,@type@"]
  type: ["application/json@form@", "application/json@form@", application/yaml, text/plain, application/cbor, Application/JSON, json]
  form: ["", "", "@as@", "@as@", ";pretty=true", ";charset=utf-8", ";as=Table"]
  as: [";as=@shape@;g=meta.k8s.io;v=@shape-version@", "; g=meta.k8s.io; v=v1; as=@shape@"]
  shape: [Table, Table, PartialObjectMetadata, Other]
  shape-version: [v1, v1, v2]
  weight: ["", "", ";q=0.5", ";q=0.9"]
  include: ["", "", includeObject=None, includeObject=Object, includeObject=Metadata]
  content: [application/json, application/json, application/yaml, Application/JSON, text/plain, "*/*", application/x-www-form-urlencoded, application/vnd.kubernetes.protobuf, "@patch@"]
  patch: [application/merge-patch+json, application/strategic-merge-patch+json, application/apply-patch+yaml, application/apply-patch+json, application/json-patch+json, Application/Merge-Patch+JSON]
  parameter: ["", "", "; charset=utf-8", ";charset=utf-16", ";"]
  agent: [kubectl/v1.37.0 (linux/amd64), my agent, /x, "a\tb", "é/1"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &map {apiVersion!: v1, kind!: ConfigMap, metadata!: *a, data!: {k!: {any: [x, y]}}}
  - &new {<<: *map, metadata!: {name!: b}}
  - &labels {app!: a}
  - &identity
    apiVersion: {any: [v1, v1, v1, /v1, v2, apps/v1, a/b/c, ""]}
    kind: {any: [ConfigMap, ConfigMap, ConfigMap, Secret, configmap, ""]}
    metadata!: &metadata {name: {any: [a, a, b, "", ..]}, namespace: {any: ["@namespace@", "", default]}}

needs:
  - [configmaps, *map]
  - - replicasets
    - apiVersion!: apps/v1
      kind!: ReplicaSet
      metadata!: *a
      spec!: {selector!: {matchLabels!: *labels}, template!: {metadata!: {labels!: *labels}, spec!: {containers!: [{name!: c, image!: i}]}}}

requests:
  get a path: {line: "GET @path@"}
  delete a path: {line: "DELETE @path@?dryRun=All"}
  write a path: {line: "@write@ @path@?dryRun=All&fieldManager=one", body: *map}
  accept: {line: "GET @read@?@include@", headers: "Accept: @accept@"}
  accept for a write: {line: "PUT @in@/configmaps/a?fieldManager=one&dryRun=All", headers: "Accept: @accept@", body: *map}
  accept for a deletion: {line: "DELETE @in@/configmaps/a?dryRun=All", headers: "Accept: @accept@"}
  content: {line: &create "POST @in@/configmaps?dryRun=All&fieldManager=one", headers: "Content-Type: @content@@parameter@", body: *new}
  content of a patch: {line: "PATCH @in@/configmaps/a?fieldManager=setup", headers: "Content-Type: @patch@@parameter@", body: *map}
  content of a deletion: {line: "DELETE @in@/configmaps/a", headers: "Content-Type: @content@@parameter@", body: {dryRun!: [All]}}
  agent: {line: "POST @in@/configmaps?dryRun=All", headers: "User-Agent: @agent@", body: *new}
  identity: {line: *create, body: *identity}
  generated name: {line: *create, body: {metadata!: {generateName!: {any: [g, g-, g.h]}, name: b}}}
  identity of a scale: {line: "PUT @set@/a/scale?dryRun=All&fieldManager=one", body: {metadata: *metadata, spec!: {replicas!: 2}}}
  identity of a patch: {line: "PATCH @in@/configmaps/a?dryRun=All&fieldManager=one", headers: "Content-Type: @patch@", body: {<<: *map, metadata!: {<<: *metadata, name: {any: [a, b]}}}}
  identity of an update: {line: "PUT @in@/configmaps/a?dryRun=All&fieldManager=one", body: *identity}
