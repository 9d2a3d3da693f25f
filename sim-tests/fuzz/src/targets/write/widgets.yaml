metadata: {name: widgets.fuzz.example}
spec:
  group: fuzz.example
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
    additionalPrinterColumns:
    - {name: Port, type: integer, jsonPath: '.spec.ports[?(@.name=="a")].port'}
    - {name: Free, type: string, jsonPath: .spec.free}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            x-kubernetes-validations: [{rule: self.replicas < 1000}]
            properties:
              replicas: {type: integer, default: 1}
              ratio: {type: number, nullable: true}
              size: {x-kubernetes-int-or-string: true}
              free: {x-kubernetes-preserve-unknown-fields: true}
              inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
              tags: {type: array, x-kubernetes-list-type: set, items: {type: string}}
              ports:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items: {type: object, required: [name], properties: {name: {type: string}, port: {type: integer}}}
