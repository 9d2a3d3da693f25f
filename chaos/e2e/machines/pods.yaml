apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  imagePullSecrets: [{name: registry}]
  containers:
  - name: httpd
    image: 10.0.0.1:5000/busybox:1
    # It takes its time over SIGTERM, and leaves a note on the machine.
    command: [sh, -c, "trap 'sleep 2; touch /notes/terminated; exit' TERM; echo web has started; httpd -f -p 8080 -h /www & while :; do sleep 3600 & wait; done"]
    ports: [{containerPort: 8080, hostPort: 8080}]
    resources: {limits: {cpu: 500m, memory: 64Mi}}
    volumeMounts: [{name: notes, mountPath: /notes}]
  volumes: [{name: notes, hostPath: {path: /srv/notes, type: DirectoryOrCreate}}]
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  imagePullSecrets: [{name: registry}]
  containers:
  - name: idle
    image: 10.0.0.1:5000/busybox:1
    command: [sleep, "2147483647"]
    # A part of a volume is a mount below the agent's folder, which a reset must not follow.
    volumeMounts: [{name: data, mountPath: /data, subPath: part}]
  volumes: [{name: data, hostPath: {path: /srv/data, type: DirectoryOrCreate}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
