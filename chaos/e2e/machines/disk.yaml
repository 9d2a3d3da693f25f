# A pod on a block device of the virtual machine, whose path takes the place of DEVICE.
apiVersion: v1
kind: Pod
metadata: {name: disk}
spec:
  imagePullSecrets: [{name: registry}]
  containers:
  - name: idle
    image: 10.0.0.1:5000/busybox:1
    command: [sleep, "2147483647"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: disk}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {storageClassName: disks, accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  storageClassName: disks
  accessModes: [ReadWriteOnce]
  capacity: {storage: 16Mi}
  local: {path: DEVICE}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [w1]}]}]}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
