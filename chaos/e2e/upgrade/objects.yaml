apiVersion: v1
kind: Namespace
metadata: {name: traffic}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {greeting: grüezi}
binaryData: {bytes: AP8Q}
---
apiVersion: v1
kind: Secret
metadata: {name: word}
stringData: {index.html: "swordfish\n"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: httpd
        image: registry.k8s.io/pause:3.6 # busybox
        command: [sh, -c, "echo web has started && exec httpd -f -p 8080 -h /www"]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
        resources: {limits: {memory: 64Mi}}
        volumeMounts: [{name: word, mountPath: /www}]
      volumes: [{name: word, secret: {secretName: word}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec: {containers: [{name: idle, image: "registry.k8s.io/pause:3.6"}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: collector}
spec:
  selector: {matchLabels: {app: collector}}
  template:
    metadata: {labels: {app: collector}}
    spec: {containers: [{name: idle, image: "registry.k8s.io/pause:3.6"}]}
