apiVersion: apps/v1
kind: StatefulSet
metadata: {name: files}
spec:
  selector: {matchLabels: {app: files}}
  template:
    metadata: {labels: {app: files}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: files
          image: registry.k8s.io/pause:3.6
          volumeMounts: [{name: claim, mountPath: /claim}, {name: scratch, mountPath: /scratch}]
      volumes: [{name: scratch, emptyDir: {}}]
  volumeClaimTemplates:
    - metadata: {name: claim}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
