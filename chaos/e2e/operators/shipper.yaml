# syslog-ng as a shipper on each node, with the mounts that the charts of shippers have, and once more as their collector.
apiVersion: v1
kind: ConfigMap
metadata: {name: syslog-ng}
data:
  shipper.conf: |
    @version: 3.38
    @include "scl.conf"
    log {
      source { kubernetes(); };
      destination {
        network("collector" port(5140) time-reopen(2)
          template("${.k8s.namespace_name} ${.k8s.pod_name} ${.k8s.container_name} ${.k8s.stream} $MESSAGE\n"));
      };
    };
  collector.conf: |
    @version: 3.38
    log {
      source { network(port(5140) flags(no-parse) use-dns(no)); };
      destination { file("/collected/all" template("$MESSAGE\n")); };
    };
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: shipper}
spec:
  selector: {matchLabels: {app: shipper}}
  template:
    metadata: {labels: {app: shipper}}
    spec:
      containers:
        - name: shipper
          image: keelstone.local/syslog-ng:3
          args: [--cfgfile, /config/shipper.conf]
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: pods, mountPath: /var/log/pods, readOnly: true}
            - {name: containers, mountPath: /var/log/containers, readOnly: true}
      volumes:
        - {name: config, configMap: {name: syslog-ng}}
        - {name: pods, hostPath: {path: /var/log/pods, type: Directory}}
        - {name: containers, hostPath: {path: /var/log/containers, type: Directory}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: collector}
spec:
  selector: {matchLabels: {app: collector}}
  template:
    metadata: {labels: {app: collector}}
    spec:
      containers:
        - name: collector
          image: keelstone.local/syslog-ng:3
          args: [--cfgfile, /config/collector.conf]
          volumeMounts: [{name: config, mountPath: /config}, {name: collected, mountPath: /collected}]
      volumes: [{name: config, configMap: {name: syslog-ng}}, {name: collected, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: collector}
spec:
  selector: {app: collector}
  ports: [{port: 5140}]
