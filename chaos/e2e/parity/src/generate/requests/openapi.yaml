# The discovery and OpenAPI schemas of built-in kinds, and the schemas of a CRD with a random schema.
name: OpenAPI
pause: 2s
# kube-apiserver builds all of version 2 again after a CRD has changed.
steps: 4

words:
  group: ["@namespace@.example.com"]
  own: ["com.example.@namespace@."]
  prefix: ["@own@", "@own@", "@own@", io.k8s.api.]
  built-in: [api/v1, apis/apps/v1, apis/batch/v1, apis/networking.k8s.io/v1, apis/policy/v1, apis/resource.k8s.io/v1]
  # The other groups have listed differences.
  discovered:
    [admissionregistration.k8s.io, apiregistration.k8s.io, apps, authentication.k8s.io, authorization.k8s.io, autoscaling, batch,
     coordination.k8s.io, discovery.k8s.io, events.k8s.io, flowcontrol.apiserver.k8s.io, networking.k8s.io, node.k8s.io, policy,
     rbac.authorization.k8s.io, scheduling.k8s.io]

parts:
  - &any {nullable: true, title: t, description: d}
  - &types {all: [{type!: integer}, {type!: string}]}
  - &leaf
    any:
      - {<<: *any, type!: string, format!: {any: [date-time, byte, int32, other]}}
      - {<<: *any, type!: string, maxLength: 9, pattern: "^x", enum!: [x], default: x, example: x}
      - {<<: *any, type!: integer, format: {any: [int32, int64, other]}, minimum: 1, maximum: 9, multipleOf: 1, default: 2, not: {enum!: [3]}}
      - {<<: *any, type!: number, format: {any: [float, double, int32]}, minimum!: 0.5, exclusiveMinimum: true, oneOf: [{maximum!: 9}]}
      - {<<: *any, type!: boolean, externalDocs: {url!: "https://example.com"}, x-kubernetes-validations: [{rule!: self, message: m}]}
      - {<<: *any, x-kubernetes-int-or-string!: true, anyOf: {any: [*types, [{maxLength!: 9}]]}, allOf: [{minLength!: 1}]}
      - {<<: *any, x-kubernetes-int-or-string!: true, allOf!: [{anyOf!: *types}]}
      - {<<: *any, x-kubernetes-preserve-unknown-fields!: true, type: object}
      - {<<: *any, type!: object, x-kubernetes-embedded-resource!: true, x-kubernetes-preserve-unknown-fields!: true}
      - {<<: *any, type!: object, x-kubernetes-embedded-resource!: true, required: [kind, a], properties!: {a!: {type!: string}, metadata: {type!: object}}}
  - &object
    <<: *any
    type!: object
    properties!: {a!: *leaf, b: *leaf}
    required: [a, b]
    anyOf: [{required!: [a]}]
    x-kubernetes-map-type: atomic
    x-kubernetes-preserve-unknown-fields: {any: [null, true]}
  - &field
    any:
      - *leaf
      - *object
      - {<<: *any, type!: object, additionalProperties!: {any: [*leaf, *object, true]}, required: [a], maxProperties: 9}
      - {<<: *any, type!: array, items!: {any: [*leaf, *object]}, maxItems: 9, x-kubernetes-list-type: atomic, x-kubernetes-preserve-unknown-fields: {any: [null, true]}}
  - &schema
    type!: object
    description: d
    required: [spec, kind]
    x-kubernetes-preserve-unknown-fields: {any: [null, null, true]}
    properties!:
      spec!: *field
      a!: *field
      b!: *field
      s!: {type!: string}
      kind: {type!: string}
      metadata: {type!: object, properties: {name!: {type!: string, maxLength!: 9}}}

needs:
  - - customresourcedefinitions
    - apiVersion!: apiextensions.k8s.io/v1
      kind!: CustomResourceDefinition
      metadata!: {name!: "things.@group@"}
      spec!:
        group!: "@group@"
        scope!: {any: [Namespaced, Cluster]}
        names!: {plural!: things, kind!: Thing}
        versions!: [{name!: v1, served!: true, storage!: true, schema!: {openAPIV3Schema!: *schema}, selectableFields: [{jsonPath!: .s}]}]

requests:
  read version 2: {line: "GET /openapi/v2", headers: "Schemas: @prefix@"}
  read version 3: {line: "GET /openapi/v3/apis/@group@/v1", headers: "Schemas: @own@"}
  read a built-in group: {line: "GET /openapi/v3/@built-in@", headers: "Schemas: io.k8s.api."}
  discover a built-in group: {line: "GET /apis/@discovered@/v1"}
