# A certificate that is renewed 30 s after it was signed, and a pod that mounts it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: renewed}
spec: {secretName: renewed, dnsNames: [renewed.test], duration: 1h, renewBefore: 59m30s, issuerRef: {name: authority}}
---
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: reader, image: "registry.k8s.io/pause:3.6", volumeMounts: [{name: tls, mountPath: /tls}]}]
  volumes: [{name: tls, secret: {secretName: renewed}}]
