# What Flux finds in git. Its rollout takes one pod after the other, so that a master can be cut off in the middle.
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: shop}
spec:
  replicas: 3
  minReadySeconds: 3
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: shop, image: "registry.k8s.io/pause:3.6", env: [{name: RELEASE, value: one}]}]
---
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: shop}
spec:
  type: NodePort
  selector: {app: shop}
  ports: [{name: http, port: 80}, {name: https, port: 443}]
