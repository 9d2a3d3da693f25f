# A CRD has printer columns with random types and JSONPaths, and random objects are shown as a table.
name: Columns

words:
  things: ["/apis/@namespace@.example.com/v1/namespaces/@namespace@/things"]
  type: [string, string, string, string, integer, number, boolean, date]
  path:
    - .spec.@field@
    - .spec@key@
    - .spec.list@items@
    - .spec.list@items@.@field@
    - .spec.list@items@.@field@
    - .spec.list@items@.@field@
    - .spec.list@items@.list@items@
    - .spec.list..@field@
    - .spec.list[0]@key@
  field: [a, a, b, b, c, list]
  key: ['.x\.y/z', "['a']", "['x\\.y/z']", "['a','b']", "['c','a']"]
  items: ["[0]", "[-1]", "[2]", "[*]", "[*]", "[1:]", "[:1]", "[-2:]", "[0:3]", "[::2]", "[1,0]", "[?(@.a)]", "@filter@", "@filter@", "@filter@", "@filter@"]
  filter: ["[?(@.a@comparison@@operand@)]", "[?(@.a @comparison@ @operand@)]", "[?(@.b@comparison@@operand@)]"]
  comparison: ["==", "==", "==", "!=", "<", ">="]
  operand: ['"x"', "'x'", '"True"', "1", "1.5", "true", "@.b"]

parts:
  - &scalar {any: [x, x, x, y, "True", "", 1, 1, 2, 1.5, true, "2001-01-01T00:00:00Z"]}
  - &value {any: [*scalar, *scalar, *scalar, *scalar, *scalar, [*scalar, *scalar], {k!: *scalar, a: *scalar}]}
  - &word {any: [x, y, "True"]}
  - &plain {a!: *word, b: *value, list: [*scalar, *scalar]}
  - &counted {a!: {any: [1, 2]}, b!: {any: [1, 2]}, c: *value}
  - &mixed {a: *value, b: *value, x.y/z: *scalar}
  - &column {name!: c, type!: "@type@", jsonPath!: "@path@"}
  - &thing
    apiVersion!: "@namespace@.example.com/v1"
    kind!: Thing
    metadata!: {name!: b}
    spec!: {<<: *mixed, list!: {any: [[*plain, *plain, *plain], [*counted, *counted, *counted], [*mixed, *mixed, *scalar]]}}

needs:
  - - customresourcedefinitions
    - apiVersion!: apiextensions.k8s.io/v1
      kind!: CustomResourceDefinition
      metadata!: {name!: "things.@namespace@.example.com"}
      spec!:
        group!: "@namespace@.example.com"
        scope!: Namespaced
        names!: {plural!: things, kind!: Thing}
        versions!:
          - name!: v1
            served!: true
            storage!: true
            schema!: {openAPIV3Schema!: {type!: object, x-kubernetes-preserve-unknown-fields!: true}}
            additionalPrinterColumns!: {all: [*column, *column, *column, *column, *column, *column, *column, *column]}
  - [things, {<<: *thing, metadata!: {name!: a, namespace!: "@namespace@"}}]

requests:
  show a custom object:
    line: POST @things@?dryRun=All&includeObject=None
    headers: "Accept: application/json;as=Table;g=meta.k8s.io;v=v1"
    body: *thing
