# Three managers write the same few fields of a Deployment, whose lists have repeated keys. Entries become old, so that a
# new time shows.
name: Managers

words:
  it: ["/apis/apps/v1/namespaces/@namespace@/deployments/a"]
  as: [fieldManager=one, fieldManager=two, fieldManager=three]
  force: ["", "&force=true"]
  apply: ["Content-Type: application/apply-patch+yaml"]
  merge: ["Content-Type: application/merge-patch+json"]
  value: [x, y]
  entry: ["0", "0", "1", "2"]

parts:
  - &labels {app!: a}
  - &env [{name!: A, value!: "@value@"}, {name!: A, value!: z}, {name!: B, value: "@value@"}, {name!: C, value!: "@value@"}]
  - &ports [{containerPort!: 53, name!: p}, {containerPort!: 53, name!: q, protocol: {any: [TCP, UDP]}}, {containerPort!: 80}]
  - &container {name!: c, image!: i, env!: *env, ports: *ports, args: ["@value@"]}
  - &pod {containers!: [*container], tolerations: [{key!: "@value@"}], nodeSelector: {k!: "@value@"}}
  - &head {apiVersion!: apps/v1, kind!: Deployment, metadata!: {name!: a, annotations: {note!: "@value@"}}}
  - &spec {selector!: {matchLabels!: *labels}, template!: {metadata!: {labels!: *labels}, spec!: *pod}, replicas: {any: [1, 2]}}
  - &cleared
    any:
      - {replicas!: null}
      - {template!: {spec!: {tolerations!: {any: [null, {all: []}]}}}}
      - {template!: {spec!: {nodeSelector!: {any: [null, {}, {k!: null}]}}}}
      - {template!: {spec!: {containers!: [{name!: c, env!: {any: [null, {all: []}]}}]}}}
  - &part
    any:
      - {replicas!: {any: [1, 2, 3]}}
      - {template!: {spec!: {containers!: [{name!: c, env!: [{name!: {any: [A, C, D]}, value!: "@value@"}]}]}}}
      - {template!: {spec!: {containers!: [{name!: c, ports!: [{containerPort!: {any: [53, 81]}, protocol: TCP}]}]}}}

needs:
  - [deployments, {<<: *head, metadata!: {name!: a, namespace!: "@namespace@"}, spec!: {<<: *spec, template!: {metadata!: {labels!: *labels}, spec!: {containers!: [{name!: c, image!: i}]}}}}]

requests:
  age an entry:
    line: PATCH @it@?@as@
    headers: "Content-Type: application/json-patch+json"
    body: [{op!: add, path!: "/metadata/managedFields/@entry@/time", value!: "2001-01-01T00:00:00Z"}]
  replace the lists: {line: "PATCH @it@?@as@", headers: "@merge@", body: {spec!: {template!: {spec!: *pod}}}}
  replace the Deployment: {line: "PUT @it@?@as@", body: {<<: *head, spec!: *spec}}
  change a value: {line: "PATCH @it@?@as@", headers: "@merge@", body: {metadata!: {annotations!: {note!: "@value@"}}}}
  merge a part: {line: "PATCH @it@?@as@", headers: "Content-Type: application/strategic-merge-patch+json", body: {spec!: *part}}
  apply a value: {line: "PATCH @it@?@as@@force@", headers: "@apply@", body: {<<: *head, metadata!: {name!: a, annotations!: {note!: "@value@"}}}}
  apply a part: {line: "PATCH @it@?@as@@force@", headers: "@apply@", body: {<<: *head, spec!: *part}}
  apply an empty part: {line: "PATCH @it@?@as@@force@", headers: "@apply@", body: {<<: *head, spec!: *cleared}}
  apply the Deployment: {line: "PATCH @it@?@as@@force@", headers: "@apply@", body: {<<: *head, spec!: *spec}}
