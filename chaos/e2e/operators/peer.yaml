# A pod on the node NODE that answers with its name and the caller's address.
apiVersion: v1
kind: Pod
metadata:
  name: peer-NODE
  labels: {app: peers, node: NODE}
spec:
  nodeSelector: {kubernetes.io/hostname: NODE}
  containers:
    - name: httpd
      image: registry.k8s.io/pause:3.6
      command:
        - sh
        - -ec
        - |
          mkdir /tmp/cgi-bin
          printf '#!/bin/sh\necho; echo $(hostname) $REMOTE_ADDR' >/tmp/cgi-bin/who
          chmod +x /tmp/cgi-bin/who
          exec httpd -f -p 0.0.0.0:8080 -h /tmp
