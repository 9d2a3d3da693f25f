# A namespace changes its Pod Security labels while pods and templates of each level are created and updated in it.
name: PodSecurity

words:
  in: ["/api/v1/namespaces/@namespace@"]
  as: ["fieldManager=one", "fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  name: [a, a, b, c]

parts:
  - &level {any: [privileged, baseline, baseline, baseline, restricted, restricted, restricted, null, null, other]}
  - &version {any: [latest, latest, v1.0, v1.18, v1.24, v1.34, v1.99, null, null, "1"]}
  - &tight {allowPrivilegeEscalation!: false, capabilities!: {drop!: [ALL]}}
  - &container {name!: c, image!: i, securityContext!: {any: [*tight, *tight, {}, {privileged!: true}]}}
  - &spec
    serviceAccountName!: a
    automountServiceAccountToken!: false
    containers!: [*container]
    securityContext: {runAsNonRoot!: true, seccompProfile: {type!: {any: [RuntimeDefault, RuntimeDefault, Unconfined]}}}
    hostPID: {any: [null, null, true]}
  - &template {metadata!: {labels!: {k!: x}}, spec!: *spec}
  - &label
    line: PATCH @in@?@as@
    # kube-apiserver's admission reads namespaces and pods from caches.
    headers: "@merge@\nPause: 300ms"
    body:
      metadata!:
        labels!:
          pod-security.kubernetes.io/enforce: *level
          pod-security.kubernetes.io/enforce-version: *version
          pod-security.kubernetes.io/warn: *level
          pod-security.kubernetes.io/warn-version: *version

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: {name!: a, namespace!: "@namespace@"}}]
  - [pods, {apiVersion!: v1, kind!: Pod, metadata!: {name!: a, namespace!: "@namespace@"}, spec!: *spec}]

requests:
  set the levels: *label
  set the levels again: *label
  create a checked pod:
    line: POST @in@/pods?@as@
    headers: "Pause: 300ms"
    body: {metadata!: {name!: "@name@", ownerReferences: [{apiVersion!: v1, kind!: X, name!: x, uid!: x, controller!: true}]}, spec!: *spec}
  change a checked pod:
    line: PATCH @in@/pods/@name@?@as@
    headers: "Content-Type: application/strategic-merge-patch+json"
    body:
      any:
        - {metadata!: {labels!: {k!: {any: [x, y]}}}}
        - {metadata!: {annotations!: {seccomp.security.alpha.kubernetes.io/pod!: unconfined}}}
        - {spec!: {activeDeadlineSeconds!: 5}}
        - {spec!: {containers!: [{name!: c, image!: {any: [i, j]}}]}}
  debug a checked pod:
    line: PATCH @in@/pods/a/ephemeralcontainers?dryRun=All&fieldManager=one
    headers: "@merge@"
    body: {spec!: {ephemeralContainers!: [{<<: *container, name!: e}]}}
  apply a checked template:
    line: PATCH /apis/apps/v1/namespaces/@namespace@/deployments/a?@as@
    headers: "Content-Type: application/apply-patch+yaml"
    body: {apiVersion!: apps/v1, kind!: Deployment, metadata!: {name!: a}, spec!: {selector!: {matchLabels!: {k!: x}}, template!: *template}}
  scale a checked template: {line: "PATCH /apis/apps/v1/namespaces/@namespace@/deployments/a?@as@", headers: "@merge@", body: {spec!: {replicas!: 2}}}
