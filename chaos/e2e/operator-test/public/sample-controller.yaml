operator:
  command: [./sample-controller]
manifests: [sample-controller.d/artifacts/examples/crd-status-subresource.yaml]
steps:
- apply: sample-controller.d/artifacts/examples/example-foo.yaml
- wait: foos.all(f, f.status.availableReplicas == 1)
- patch: {apiVersion: samplecontroller.k8s.io/v1alpha1, kind: Foo, metadata: {name: example-foo}, spec: {replicas: 3}}
- wait: foos.all(f, f.status.availableReplicas == 3)
- delete: sample-controller.d/artifacts/examples/example-foo.yaml
- apply: sample-controller.d/artifacts/examples/example-foo.yaml
- wait: foos.all(f, f.status.availableReplicas == 1)
