operator:
  command: [./operator]
manifests: [definition.yaml]
steps:
- apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: shop}, spec: {replicas: 2}}
- wait: pods.filter(p, p.status.phase == "Running").size() == 2
- patch: {apiVersion: example.com/v1, kind: Database, metadata: {name: shop}, spec: {replicas: 1}}
- wait: pods.size() == 1 && persistentvolumeclaims.size() == 1
- patch: {apiVersion: example.com/v1, kind: Database, metadata: {name: shop}, spec: {replicas: 2}}
- wait: pods.filter(p, p.status.phase == "Running").size() == 2
invariants:
- pods.size() <= 2
