# An ordinary application: a web server, a small program behind it, and a database with its data on a volume.
# `make app-images` makes the images, `make up` imports them. Then:
#   kubectl apply -f docs/application.yaml
#   curl http://EXTERNAL-IP                                    (of `kubectl get service web`)
#   curl -H 'Host: visits.example.com' http://ADDRESS          (of `kubectl get ingress web`)
#   curl http://INTERNAL-IP:30080                              (of any node: `kubectl get nodes -o wide`)
apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {password: change-me}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: database}
spec:
  replicas: 1
  # Never two servers on one volume.
  strategy: {type: Recreate}
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      containers:
        - name: postgres
          image: keelstone.local/postgres:15
          env:
            - {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: database, key: password}}}
          ports: [{containerPort: 5432}]
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes:
        # All workers of one machine see the same folder, so the database finds its data wherever it runs.
        - {name: data, hostPath: {path: /var/lib/keelstone-application, type: DirectoryOrCreate}}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  selector: {app: database}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: visits}
spec:
  replicas: 2
  selector: {matchLabels: {app: visits}}
  template:
    metadata: {labels: {app: visits}}
    spec:
      containers:
        - name: visits
          image: keelstone.local/visits:1
          env:
            # The Service's name is all that the program knows of the database.
            - {name: DATABASE_HOST, value: database}
            - {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: database, key: password}}}
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
          # A pod that is to end serves on until no node sends requests to it.
          lifecycle: {preStop: {sleep: {seconds: 3}}}
---
# A drain takes one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: visits}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: visits}}}
---
apiVersion: v1
kind: Service
metadata: {name: visits}
spec:
  selector: {app: visits}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  nginx.conf: |
    user www-data;
    error_log /dev/stderr;
    events {}
    http {
      access_log off;
      server {
        listen 80;
        location / { proxy_pass http://visits; proxy_connect_timeout 1s; proxy_read_timeout 5s; }
        location = /healthz { return 200 "ok\n"; }
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: nginx
          image: keelstone.local/web:1
          ports: [{containerPort: 80}]
          readinessProbe: {httpGet: {path: /healthz, port: 80}, periodSeconds: 2}
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          volumeMounts: [{name: settings, mountPath: /etc/nginx/nginx.conf, subPath: nginx.conf}]
      volumes:
        - {name: settings, configMap: {name: web}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports: [{port: 80, nodePort: 30080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
    - host: visits.example.com
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
