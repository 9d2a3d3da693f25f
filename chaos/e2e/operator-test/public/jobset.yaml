operator:
  command: [./jobset, --config=jobset-config.yaml, --metrics-bind-address=0]
manifests: [jobset.d/config/components/crd/bases, jobset.d/config/components/webhook/manifests.yaml]
steps:
- apply: jobset-sample.yaml
- wait: jobsets.all(s, s.status.replicatedJobsStatus[0].ready == 2)
- patch: {apiVersion: jobset.x-k8s.io/v1alpha2, kind: JobSet, metadata: {name: training}, spec: {suspend: true}}
- wait: size(pods) == 0
- patch: {apiVersion: jobset.x-k8s.io/v1alpha2, kind: JobSet, metadata: {name: training}, spec: {suspend: false}}
- wait: jobsets.all(s, s.status.replicatedJobsStatus[0].ready == 2)
