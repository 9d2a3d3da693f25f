apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: Node, metadata: {name: w1}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: reader, namespace: shop}}
- {apiVersion: v1, kind: Secret, metadata: {name: word, namespace: shop}, stringData: {word: swordfish}}
- apiVersion: v1
  kind: Secret
  metadata: {name: reader, namespace: shop, annotations: {kubernetes.io/service-account.name: reader}}
  type: kubernetes.io/service-account-token
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {season: été}, binaryData: {raw: AP8=}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: gone, namespace: shop}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: reader, namespace: shop}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
  subjects: [{kind: ServiceAccount, name: reader, namespace: shop}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop}
  spec:
    replicas: 2
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        containers:
        - name: web
          image: web:1
          resources: {requests: {cpu: 100m}, limits: {memory: 1Gi}}
          readinessProbe: {httpGet: {port: 80}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: database, namespace: shop}
  spec:
    selector: {matchLabels: {app: database}}
    template: {metadata: {labels: {app: database}}, spec: {containers: [{name: database, image: "database:1"}]}}
    volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: once, namespace: shop}
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: once, image: "once:1"}]}}}
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 20080}]}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web, namespace: shop}
  spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, minReplicas: 2, maxReplicas: 3}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web, namespace: shop}
  spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: web, namespace: shop}
  spec: {maxUnavailable: 50%, selector: {matchLabels: {app: web}}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: small, namespace: shop}, spec: {size: 1}}
- {apiVersion: example.com/v1, kind: Mouse, metadata: {name: grey}, tail: 7}
