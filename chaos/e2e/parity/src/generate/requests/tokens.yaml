# A token is reviewed while its account and the objects that it is bound to are deleted and created again.
name: Tokens

words:
  in: ["/api/v1/namespaces/@namespace@"]
  object: ["@in@/serviceaccounts/a", "@in@/secrets/a", "@in@/pods/a", "/api/v1/nodes/@namespace@"]
  # kube-apiserver reads these objects from its caches.
  pause: ["Pause: 300ms"]
  # kube-apiserver caches a review for 10 s, unless the audiences differ.
  other: ["@digit@@digit@@digit@@digit@@digit@@digit@"]
  digit: ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"]

parts:
  - &a {name!: a, namespace!: "@namespace@", finalizers: [example.com/p]}
  - &account {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}
  - &secret {apiVersion!: v1, kind!: Secret, metadata!: *a}
  - &node {apiVersion!: v1, kind!: Node, metadata!: {name!: "@namespace@", finalizers: [example.com/p]}}
  - &pod
    apiVersion!: v1
    kind!: Pod
    metadata!: *a
    spec!: {serviceAccountName!: a, automountServiceAccountToken!: false, nodeName: "@namespace@", containers!: [{name!: c, image!: i}]}
  - &token
    line: POST @in@/serviceaccounts/a/token
    headers: "Save: token /status/token"
    body:
      spec!:
        audiences!: [x]
        boundObjectRef!: {any: [null, {apiVersion!: v1, kind!: {any: [Pod, Pod, Secret]}, name!: a}, {apiVersion!: v1, kind!: Node, name!: "@namespace@"}]}
  - &review
    line: POST /apis/authentication.k8s.io/v1/tokenreviews
    body: {spec!: {token!: "${token}", audiences!: {all: [x, "@other@"]}}}

needs:
  - [serviceaccounts, *account]
  - [secrets, *secret]
  - [nodes, *node]
  - [pods, *pod]

requests:
  request a token: *token
  request another token: *token
  use the token: *review
  use the token again: *review
  use the token once more: *review
  delete an object: {line: "DELETE @object@?gracePeriodSeconds=0", headers: "@pause@"}
  delete the pod slowly: {line: "DELETE @in@/pods/a", headers: "@pause@"}
  create the account: {line: "POST @in@/serviceaccounts?fieldManager=one", headers: "@pause@", body: *account}
  create the Secret: {line: "POST @in@/secrets?fieldManager=one", headers: "@pause@", body: *secret}
  create the pod: {line: "POST @in@/pods?fieldManager=one", headers: "@pause@", body: *pod}
  create the node: {line: "POST /api/v1/nodes?fieldManager=one", headers: "@pause@", body: *node}
