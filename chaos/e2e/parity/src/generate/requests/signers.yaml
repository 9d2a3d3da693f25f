# A user with random permissions on signers requests, approves and signs a certificate, and publishes a trust bundle.
name: Signers

words:
  all: [/apis/certificates.k8s.io/v1/certificatesigningrequests]
  as: ["Impersonate-User: @namespace@"]
  more: ["", "Impersonate-Group: g", "Impersonate-Uid: 1", "Impersonate-Extra-k: y"]
  dry: ["fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  signer: [example.com/a, example.com/a, example.com/b, kubernetes.io/kube-apiserver-client]
  allowed: [example.com/a, example.com/b, "example.com/*", "kubernetes.io/*", "*", "*/a"]
  plain: [LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QmVEQXFNQVVHQXl0bGNBTWhBUFBzY0dPR1lwTnl6dnhKYm5aSwpNQW5JMG5pVis4d2kxTW96U29XVGpkQ3pvQUF3QlFZREsyVndBMEVBN0RiYy9TZXdjV2JOV3BDdzd6WmVpOGtMCkFxT05hUzY2MXVrbFdTRGtsZjVUREtlK3RJNis3SE5xS1IyekVvK0FTQ2ZiMDVPUlhXblRzTnhETW1GdEJRPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==]
  # Its organization is system:masters.
  masters: [LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHa01GZ0NBUUF3SlRFS01BZ0dBMVVFQXd3QmVERVhNQlVHQTFVRUNnd09jM2x6ZEdWdE9tMWhjM1JsY25NdwpLakFGQmdNclpYQURJUURUR1F1Q0UySS9VMkp1aWhaV1JIMWN3NmNRdlNlTzVQaXJsUU1MMlYwM3lhQUFNQVVHCkF5dGxjQU5CQU9qendSUEQ0ejMyclhudUNhK0ZLaXFiYlRKTmwvendGR21WWTZBVjIyWkxjUzQvMkh6TlRzV08KTnNwMkRsMklxczUrTVRiWFRJZTA4ODRoTlZMVXBBWT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==]
  certificate: [LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJMakNCNGFBREFnRUNBaFE4WDRZOFdTQXFPelBNSkhhUjhQU0FtYUdhaWpBRkJnTXJaWEF3RERFS01BZ0cKQTFVRUF3d0JlREFnRncweU56QXhNREV4TkRBeE5EQmFHQTh5TVRJMk1USXdPREUwTURFME1Gb3dEREVLTUFnRwpBMVVFQXd3QmVEQXFNQVVHQXl0bGNBTWhBQ2VCcm9SQmNiUlNNajViQ0hySnQ1MVhpcS9jdXA0bDdQU2ErT1dtClNpbWRvMU13VVRBZEJnTlZIUTRFRmdRVXIwdHYzUDhBWkRzTVFZOENWWDRsOWcyTkYya3dId1lEVlIwakJCZ3cKRm9BVXIwdHYzUDhBWkRzTVFZOENWWDRsOWcyTkYya3dEd1lEVlIwVEFRSC9CQVV3QXdFQi96QUZCZ01yWlhBRApRUURWZ1pYWlFvM0ljSXgyWE5vZGQxY20vS1pxbkVnbDc0YUt5QlZGNDRybHRQWlVmdkFtQjBicVI5aTVtTkcrCjFuZ1ZUa3lZMzJITXpXY1VHazlSWGprQQotLS0tLUVORCBDRVJUSUZJQ0FURS0tLS0tCg==]

parts:
  - &own {name!: "@namespace@"}
  - &request
    apiVersion!: certificates.k8s.io/v1
    kind!: CertificateSigningRequest
    metadata!: *own
    spec!: {request!: "@plain@", signerName!: "@signer@", usages!: [client auth]}
  - &writing
    apiGroups!: [certificates.k8s.io]
    resources!: {all: [certificatesigningrequests, certificatesigningrequests/approval, certificatesigningrequests/status, clustertrustbundles]}
    verbs!: ["*"]
  - &rule {apiGroups!: [certificates.k8s.io], resources!: [signers], verbs!: [approve, sign, attest], resourceNames!: ["@allowed@", "@allowed@"]}
  - &conditions
    - {type!: {any: [Approved, Approved, Approved, Denied]}, status!: "True", reason: {any: [x, y]}}
    - {type!: {any: [Failed, P]}, status!: "True"}
  - &change {metadata: {labels!: {k!: {any: [x, y]}}}, spec: {signerName!: "@signer@"}, status: {conditions: *conditions, certificate: "@certificate@"}}
  - &bundle |
    -----BEGIN CERTIFICATE-----
    MIIBLjCB4aADAgECAhQ8X4Y8WSAqOzPMJHaR8PSAmaGaijAFBgMrZXAwDDEKMAgG
    A1UEAwwBeDAgFw0yNzAxMDExNDAxNDBaGA8yMTI2MTIwODE0MDE0MFowDDEKMAgG
    A1UEAwwBeDAqMAUGAytlcAMhACeBroRBcbRSMj5bCHrJt51Xiq/cup4l7PSa+OWm
    Simdo1MwUTAdBgNVHQ4EFgQUr0tv3P8AZDsMQY8CVX4l9g2NF2kwHwYDVR0jBBgw
    FoAUr0tv3P8AZDsMQY8CVX4l9g2NF2kwDwYDVR0TAQH/BAUwAwEB/zAFBgMrZXAD
    QQDVgZXZQo3IcIx2XNodd1cm/KZqnEgl74aKyBVF44rltPZUfvAmB0bqR9i5mNG+
    1ngVTkyY32HMzWcUGk9RXjkA
    -----END CERTIFICATE-----

needs:
  - [certificatesigningrequests, *request]
  - [clusterroles, {apiVersion!: rbac.authorization.k8s.io/v1, kind!: ClusterRole, metadata!: *own, rules!: {all: [*writing, *rule, *rule]}}]
  - - clusterrolebindings
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: ClusterRoleBinding
      metadata!: *own
      subjects!: [{<<: *own, kind!: User}]
      roleRef!: {<<: *own, kind!: ClusterRole}

requests:
  request a certificate:
    line: POST @all@?fieldManager=one&dryRun=All
    headers: "@as@\n@more@"
    body:
      <<: *request
      metadata!: {name!: new}
      spec!: {request!: {any: ["@plain@", "@masters@"]}, signerName!: "@signer@", usages!: [client auth], username: x, groups: [x]}
  approve: {line: "PATCH @all@/@namespace@/approval?@dry@", headers: "@as@\n@merge@", body: *change}
  sign: {line: "PATCH @all@/@namespace@/status?@dry@", headers: "@as@\n@merge@", body: *change}
  change the request: {line: "PATCH @all@/@namespace@?@dry@", headers: "@as@\n@merge@", body: *change}
  attest:
    line: POST /apis/certificates.k8s.io/v1/clustertrustbundles?fieldManager=one&dryRun=All
    headers: "@as@"
    body:
      metadata!: {name!: {any: ["example.com:a:x", "example.com:a:x", "example.com:b:x", x]}}
      spec!: {trustBundle!: *bundle, signerName: "@signer@"}
