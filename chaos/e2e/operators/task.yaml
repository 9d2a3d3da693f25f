apiVersion: tekton.dev/v1
kind: Task
metadata: {name: fetch}
spec:
  results: [{name: page}]
  sidecars:
    # With a `command`, the image that replaces this one could not start.
    - name: web
      image: keelstone.local/shell:1
      args: ["trap 'exit 0' TERM; printf served >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait"]
      readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
  steps:
    - {name: wait, image: "keelstone.local/shell:1", script: sleep 15}
    - {name: fetch, image: "keelstone.local/shell:1", script: "wget -qO $(results.page.path) 127.0.0.1:8080"}
