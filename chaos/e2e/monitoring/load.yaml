# Gives every metric something to count: a claim and a probe, an eviction, and an aggregated API that is down.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 100Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, labels: {app: writer}}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
    - name: main
      image: registry.k8s.io/pause:3.6
      command: [sh, -c, "while dd if=/dev/zero of=/data/file bs=64k count=4 oflag=direct conv=fsync; do sleep 1; done"]
      volumeMounts: [{name: data, mountPath: /data}]
      resources: {limits: {cpu: 100m}}
      readinessProbe: {exec: {command: ["true"]}, periodSeconds: 2}
---
apiVersion: v1
kind: Service
metadata: {name: writer}
spec: {selector: {app: writer}, ports: [{port: 443}]}
---
apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  volumes: [{name: scratch, emptyDir: {sizeLimit: 1Mi}}]
  containers:
    - name: main
      image: registry.k8s.io/pause:3.6
      command: [sh, -c, "dd if=/dev/zero of=/scratch/file bs=1M count=3; sleep 3600"]
      volumeMounts: [{name: scratch, mountPath: /scratch}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.down.example.com}
spec:
  {group: down.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, insecureSkipTLSVerify: true,
   service: {namespace: default, name: missing}}
