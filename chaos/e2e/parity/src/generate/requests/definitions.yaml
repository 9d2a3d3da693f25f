# Two CRDs of one group compete for names and change their versions, as discovery and their objects show.
name: Definitions
pause: 1s

words:
  all: [/apis/apiextensions.k8s.io/v1/customresourcedefinitions]
  group: ["@namespace@.example.com"]
  plural: [ones, twos]
  version: [v1, v2beta1, v10alpha1, other]
  # kube-apiserver's controllers accept names and publish discovery in the background.
  pause: ["Pause: 1s"]
  apply: ["@pause@\nContent-Type: application/apply-patch+yaml"]

parts:
  - &version
    served!: {any: [true, true, true, false]}
    storage!: false
    schema!: {openAPIV3Schema!: {type!: object}}
    subresources: {status: {}, scale: {specReplicasPath!: .spec.n, statusReplicasPath!: .status.n}}
  - &deprecated {<<: *version, deprecated!: true, deprecationWarning: use another version}
  - &stored {<<: *version, name!: v1, storage!: true, served!: true}
  - &beta {any: [{<<: *version, name!: v2beta1}, {<<: *deprecated, name!: v2beta1}]}
  - &spec
    group!: "@group@"
    scope!: Namespaced
    versions!:
      any:
        - [*stored]
        - {all: [*beta, *stored]}
        - {all: [{<<: *stored, deprecated!: true}, *beta, {<<: *deprecated, name!: v10alpha1}]}
        - {all: [{<<: *version, name!: other}, {<<: *version, name!: v1}, {<<: *stored, name!: v2beta1}]}
  # Without a short name, a CRD that has given up a conflicting one would never be established in Kubernetes.
  - &names {shortNames!: [x, y, z, ones], categories: [all, x], singular: {any: [x, one]}, listKind: {any: [Two, OneList, List]}}
  - &definition {apiVersion!: apiextensions.k8s.io/v1, kind!: CustomResourceDefinition}
  - &one {<<: *definition, metadata!: {name!: "ones.@group@"}, spec!: {<<: *spec, names!: {shortNames!: {all: [x, y]}, plural!: ones, kind!: One}}}
  - &two {<<: *definition, metadata!: {name!: "twos.@group@"}, spec!: {<<: *spec, names!: {any: [{plural!: twos, kind!: Two, shortNames!: [z]}, {<<: *names, plural!: twos, kind!: {any: [Two, Two, One]}}]}}}

needs:
  - [customresourcedefinitions, *one]

requests:
  apply the first CRD: {line: "PATCH @all@/ones.@group@?fieldManager=setup", headers: "@apply@", body: *one}
  apply the second CRD: {line: "PATCH @all@/twos.@group@?fieldManager=setup", headers: "@apply@", body: *two}
  read a CRD: {line: "GET @all@/@plural@.@group@"}
  discover a version: {line: "GET /apis/@group@/@version@"}
  # Without a limit, kube-apiserver refuses the list that starts its cache.
  list custom objects: {line: "GET /apis/@group@/@version@/namespaces/@namespace@/@plural@?limit=9"}
