# Pods that each come to rest in a state of their own; `observe` compares what the node NODE reports of them.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Pod
    metadata: {name: succeeds-NODE}
    spec:
      nodeName: NODE
      restartPolicy: Never
      containers: [{name: main, image: &image "registry.k8s.io/pause:3.6", command: [sh, -c, "echo done >/dev/termination-log"]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: fails-NODE}
    spec:
      nodeName: NODE
      restartPolicy: Never
      containers: [{name: main, image: *image, command: [sh, -c, "exit 3"]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: crashes-NODE}
    spec:
      nodeName: NODE
      containers: [{name: main, image: *image, command: [sh, -c, "exit 3"]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: missing-command-NODE}
    spec:
      nodeName: NODE
      restartPolicy: Never
      containers: [{name: main, image: *image, command: [mistyped]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: missing-image-NODE}
    spec:
      nodeName: NODE
      # Nothing listens there, on the node itself.
      containers: [{name: main, image: "127.0.0.1:5000/missing:1"}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: missing-variable-NODE}
    spec:
      nodeName: NODE
      containers: [{name: main, image: *image, envFrom: [{configMapRef: {name: missing}}]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: missing-volume-NODE}
    spec:
      nodeName: NODE
      volumes: [{name: settings, configMap: {name: missing}}]
      containers: [{name: main, image: *image, volumeMounts: [{name: settings, mountPath: /settings}]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: unready-NODE}
    spec:
      nodeName: NODE
      containers: [{name: main, image: *image, readinessProbe: {httpGet: {port: 8080}, periodSeconds: 5}}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: unhealthy-NODE}
    spec:
      nodeName: NODE
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: *image, livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: init-NODE}
    spec:
      nodeName: NODE
      initContainers: [{name: first, image: *image, command: ["true"]}]
      containers: [{name: main, image: *image}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: init-fails-NODE}
    spec:
      nodeName: NODE
      restartPolicy: Never
      initContainers: [{name: first, image: *image, command: ["false"]}]
      containers: [{name: main, image: *image}]
