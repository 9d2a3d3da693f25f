# Fields for generated CustomResourceDefinitions, with the keywords that definition.rs does not combine itself. Each has a
# schema, and the template of its values, most of which are valid.

# Pruning and ownership
- schema: {type: array, x-kubernetes-preserve-unknown-fields: true, items: &pair {type: object, properties: {m: &integer {type: integer}, n: *integer}}}
  template: [&more {m: &some {any: [1, 2]}, n: *some, free: {o: *some}}, *more]
- schema: {type: array, x-kubernetes-preserve-unknown-fields: true, items: {type: array, items: {type: object, properties: {k: *pair}}}}
  template: [[{k: *more, free: 1}]]
- {schema: {type: object, additionalProperties: true}, template: *more}
- {schema: {type: object, additionalProperties: *pair, x-kubernetes-preserve-unknown-fields: true}, template: {k: *more, l: *more}}
- {schema: {type: object, x-kubernetes-preserve-unknown-fields: true}, template: *more}
- {schema: {type: object}, template: {any: [{}, {}, *more]}}
- {schema: {type: array, x-kubernetes-list-type: set, items: *integer}, template: [1, 2, 3]}
- schema: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [m], items: {<<: *pair, required: [m]}}
  template: [{m!: 1, n: *some}, {m!: 2, n: *some}]
- schema: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: *pair}}
  template: {apiVersion!: example.com/v1, kind!: Part, metadata: {generateName: x-, namespace: x, generation: *some}, spec: &plain {m: *some, n: *some}}

# Defaults and nulls
- {schema: {type: object, default: {}, properties: {m: &defaulted {type: integer, default: 1}, n: *integer}}, template: *plain}
- {schema: {type: array, default: [2], items: *defaulted}, template: [2, 3, null]}
- {schema: {type: array, items: {type: integer, nullable: true}}, template: [1, 2, null]}
- {schema: {type: object, additionalProperties: *defaulted}, template: {k: {any: [2, null]}, l: 3}}

# Numbers
- {schema: {type: number, multipleOf: 0.1}, template: {any: [0.1, 0.3, 0.7, 1.1, 0.25]}}
- {schema: {type: number, minimum: 0, exclusiveMinimum: true, maximum: 2, format: float}, template: {any: [0.5, 1, 2, 0]}}
- {schema: {type: integer, format: int32}, template: {any: [1, 2147483647, -2147483648, 2147483648]}}
- {schema: {type: integer, format: int64}, template: {any: [1, 2, 9007199254740992, 1.0e+30]}}
- {schema: {type: integer, multipleOf: 3, minimum: 3}, template: {any: [3, 6, 9, 4]}}
- {schema: {type: integer, enum: [1, 2]}, template: {any: [1, 2, 1, 2, 3]}}

# Strings
- {schema: {type: string, minLength: 1, maxLength: 2}, template: {any: [x, éé, xy, xyz]}}
- {schema: {type: string, format: date-time}, template: {any: ["2002-02-02T00:00:00Z", "2002-02-02t00:00:00.5+01:00", "2002-02-02 00:00:00Z"]}}
- {schema: {type: string, format: duration}, template: {any: [1h30m, .5h, 2 Weeks, PT1H, 1y]}}
- {schema: {type: string, format: uri}, template: {any: ["https://example.com/a b", /x, "urn:x", "https://example.com:x"]}}
- {schema: {type: string, format: hostname}, template: {any: [x, x.example.com, é.example.com, 192.0.2.1]}}
- {schema: {x-kubernetes-int-or-string: true, anyOf: [*integer, {type: string}], pattern: "%$"}, template: {any: [1, 2, 50%, x]}}

# Alternatives and sizes
- {schema: {<<: *pair, oneOf: [{required: [m]}, {required: [n]}]}, template: {any: [{m!: 1}, {n!: 1}, *plain]}}
- {schema: {<<: *pair, anyOf: [{required: [m]}, {properties: {n: {maximum: 1}}}]}, template: *plain}
- {schema: {<<: *pair, allOf: [{minProperties: 1}, {not: {required: [m, n]}}]}, template: {any: [{m!: 1}, {n!: 1}, *plain]}}
- {schema: {type: array, minItems: 2, items: *integer}, template: {any: [{all: [1, 2]}, [1, 2, 3]]}}

# Rules
- schema: {<<: *pair, x-kubernetes-validations: [{rule: "!has(self.m) || self.m == 1", fieldPath: .m, reason: FieldValueForbidden}]}
  template: *plain
- schema: {type: integer, x-kubernetes-validations: [{rule: "self <= oldSelf.orValue(1) + 1", optionalOldSelf: true}]}
  template: {any: [1, 2, 3]}
- schema: {type: array, maxItems: 9, items: *integer, x-kubernetes-list-type: set, x-kubernetes-validations: [{rule: self == oldSelf}]}
  template: [1, 2]
- schema:
    type: array
    maxItems: 9
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [m]
    items: {<<: *pair, required: [m], x-kubernetes-validations: [{rule: "self.?n.orValue(0) >= oldSelf.?n.orValue(0)"}]}
  template: [{m!: 1, n: *some}, {m!: 2, n: *some}]
- schema: {type: object, maxProperties: 9, additionalProperties: {type: integer, x-kubernetes-validations: [{rule: self == oldSelf}]}}
  template: *plain
- schema: {<<: *pair, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: self == oldSelf}]}
  template: {m!: 1, free!: {any: [x, x, y]}}
