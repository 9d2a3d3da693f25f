apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
    - name: httpd
      image: registry.k8s.io/pause:3.6
      command: [sh, -ec, "seq 200000 >/tmp/numbers; exec httpd -f -p 127.0.0.1:8080 -h /tmp"]
