# Uses the job names that kubernetes-mixin and the etcd mixin expect. See docs/guides/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml, "rules/*.yaml"]

scrape_configs:
  # A master is one process. Three jobs share its /metrics, and a fourth scrapes its store.
  - &masters
    job_name: apiserver
    scheme: https
    authorization: &token {credentials_file: token}
    tls_config: &ca {ca_file: ca.crt}
    kubernetes_sd_configs:
      - &discovery
        role: endpoints
        api_server: https://kubernetes.default
        authorization: *token
        tls_config: *ca
        namespaces: {names: [default]}
    relabel_configs:
      - {action: keep, source_labels: [__meta_kubernetes_service_name], regex: kubernetes}
    metric_relabel_configs:
      - {action: drop, source_labels: [__name__], regex: "(scheduler|workqueue)_.*"}
  - <<: *masters
    job_name: kube-scheduler
    metric_relabel_configs:
      - {action: keep, source_labels: [__name__], regex: "(scheduler|process|rest_client)_.*"}
  - <<: *masters
    job_name: kube-controller-manager
    metric_relabel_configs:
      - {action: keep, source_labels: [__name__], regex: "(workqueue|process|rest_client)_.*"}
  - <<: *masters
    job_name: etcd
    metrics_path: /metrics/store
    metric_relabel_configs: []

  - &nodes
    job_name: kubelet
    scheme: https
    authorization: *token
    tls_config: *ca
    kubernetes_sd_configs: &node_discovery
      - {<<: *discovery, role: node, namespaces: {}}
    relabel_configs:
      - {target_label: job, replacement: kubelet}
      - {target_label: metrics_path, source_labels: [__metrics_path__]}
      - {target_label: node, source_labels: [__meta_kubernetes_node_name]}
  - {<<: *nodes, job_name: kubelet-cadvisor, metrics_path: /metrics/cadvisor}
  - {<<: *nodes, job_name: kubelet-probes, metrics_path: /metrics/probes}

  # Requires --proxy-metrics-bind-address 0.0.0.0:10249 on each agent.
  - job_name: kube-proxy
    kubernetes_sd_configs: *node_discovery
    relabel_configs:
      - {target_label: __address__, source_labels: [__address__], regex: "(.*):\\d+", replacement: "$1:10249"}
