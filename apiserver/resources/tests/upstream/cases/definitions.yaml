# CustomResourceDefinitions.
customresourcedefinitions.v1.apiextensions.k8s.io:
  things.example.com:
  - each: {/spec/group: ["", A, a], /spec/scope: ["", x], /spec/preserveUnknownFields: [true]}
  - under: /spec/names
    each: {plural: [""], kind: [""], listKind: [Thing], "": [{plural: things}]}
  - with: {/metadata/name: things.a.k8s.io, /spec/group: a.k8s.io}
    each:
      /metadata/annotations: [null, {api-approved.kubernetes.io: x}, {api-approved.kubernetes.io: unapproved}, {api-approved.kubernetes.io: "https://example.com/1"}]
  - under: /spec
    each:
      versions:
      - [&v1 {name: v1, served: true, storage: true, schema: &any {openAPIV3Schema: {type: object}}}, *v1]
      - [{name: v1, served: true, storage: false, schema: *any}]
      - [{name: V, served: true, storage: true, schema: *any}]
      - [{name: v1, served: true, storage: true}]
      - [{name: v1, served: true, storage: true, selectableFields: [{jsonPath: .a}]}]
      - [*v1, {name: v2, served: true, storage: false, selectableFields: [{jsonPath: .a}]}]
      - [*v1, {name: v2, served: true, storage: false, selectableFields: [{jsonPath: .a}], schema: {openAPIV3Schema: {$ref: a}}}]
      conversion:
      - {strategy: x}
      - {strategy: Webhook}
      - {strategy: None, webhook: &hook {clientConfig: &url {url: "https://example.com"}, conversionReviewVersions: [v1]}}
      - {strategy: Webhook, webhook: *hook}
      - {strategy: Webhook, webhook: {clientConfig: {}, conversionReviewVersions: [v1]}}
      - {strategy: Webhook, webhook: {clientConfig: *url, conversionReviewVersions: [v1, v1]}}
      - {strategy: Webhook, webhook: {clientConfig: *url, conversionReviewVersions: [V]}}
  - with: {/spec/preserveUnknownFields: true, /spec/conversion: {strategy: Webhook, webhook: *hook}}
  - by: [status]
    each: {/status/storedVersions: [null, [v2], [v1, v2]]}
  - {by: [update], with: {/spec/versions/0/name: v2}}
  - {by: [update], old: {/status/storedVersions: null}, with: {/spec/versions/0/storage: false}}
  - under: /spec/versions/0
    each:
      deprecationWarning: [x]
      additionalPrinterColumns/0: [{}, {name: a, type: x, format: x, jsonPath: a}]
      selectableFields:
      - [{jsonPath: ""}]
      - [{jsonPath: .spec}]
      - [{jsonPath: .spec.color}, {jsonPath: .spec.color}]
      subresources/scale:
      - {}
      - {specReplicasPath: .a, statusReplicasPath: .a, labelSelectorPath: .a}
      - {specReplicasPath: a, statusReplicasPath: .status.a}
      schema/openAPIV3Schema/type: [string]
      schema/openAPIV3Schema/nullable: [true]
      schema/openAPIV3Schema/properties/metadata:
      - {type: object, properties: {name: {type: string, default: a}}}
      - {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  - under: /spec/versions/0
    with: {schema/openAPIV3Schema/properties: {times: 9, entry: {"a#": {type: string}}}}
    each: {selectableFields: [{times: 8, item: {jsonPath: ".a#"}}, {times: 9, item: {jsonPath: ".a#"}}]}
  - under: /spec/versions/0
    with:
      schema/openAPIV3Schema/properties/metadata: {type: object, properties: {name: {type: string}}}
      selectableFields: [{jsonPath: .metadata.name}]
  - under: /spec/versions/0/schema/openAPIV3Schema
    with: {/spec/versions/0/selectableFields: null, properties: null}
    each:
      properties/a:
      - {type: "null"}
      - {type: string, $ref: a}
      - {type: array, items: [&text {type: string}], x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k]}
      - {type: array, items: *text, uniqueItems: true}
      - {type: object, x-kubernetes-preserve-unknown-fields: false}
      - {type: string, x-kubernetes-map-type: atomic}
      - {type: string, x-kubernetes-list-type: atomic}
      - {type: array, x-kubernetes-list-type: set, items: {type: array, items: *text, x-kubernetes-list-type: set}}
      - {type: array, x-kubernetes-list-type: set, items: {type: object}}
      - {type: array, x-kubernetes-list-type: set, items: {type: object, x-kubernetes-map-type: atomic}}
      - {type: array, x-kubernetes-list-type: set, items: {type: string, nullable: true}}
      - {type: array, x-kubernetes-list-type: set, items: *text, x-kubernetes-list-map-keys: [k]}
      - {type: array, x-kubernetes-list-type: map}
      - {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: *text}
      - {type: array, items: {type: string, x-kubernetes-validations: [{rule: self == oldSelf}]}, maxItems: 1}
      - {type: array, items: *text, x-kubernetes-validations: [{rule: "self.all(a, self.all(b, a == b))"}]}
      - {type: array, items: *text, x-kubernetes-validations: [{rule: "true", messageExpression: "self.all(a, self.all(b, a == b)) ? 'a' : 'b'"}]}
  - under: /spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/list
    with: {x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: *text}}}
    each:
      x-kubernetes-list-map-keys: [[k], [k, k], [x]]
      items/required: [null]
      items/properties/k: [{type: object}, {type: string, nullable: true}]
  - under: /spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/0
    each:
      "": [{rule: "true ||\nfalse"}]
      rule: [" ", x, "1"]
      message: [" ", "a\nb"]
      messageExpression: [" ", "1", "'a'"]
      reason: [x, FieldValueDuplicate]
      fieldPath: [" ", ".size\n", .x, .size]
      optionalOldSelf: [true]
