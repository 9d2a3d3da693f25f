operator:
  command: [./controller, --leader-election-namespace=kube-system]
manifests: [cert-manager.d/deploy/crds]
steps:
- apply: {apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: self}, spec: {selfSigned: {}}}
- apply:
    apiVersion: cert-manager.io/v1
    kind: Certificate
    metadata: {name: shop}
    spec: {secretName: shop, commonName: shop, dnsNames: [shop.test], privateKey: {algorithm: ECDSA}, issuerRef: {name: self}}
- wait: certificates.all(c, c.status.revision >= 1)
- patch: {apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: shop}, spec: {dnsNames: [www.shop.test]}}
- wait: certificates.all(c, c.status.revision >= 2)
