apiVersion: jobset.x-k8s.io/v1alpha2
kind: JobSet
metadata: {name: training}
spec:
  replicatedJobs:
  - {name: workers, replicas: 2, template: {spec: {template: {spec: {containers: [{name: worker, image: worker}]}}}}}
