# Scrapes the pods of deploy/kubernetes, from a Prometheus in their namespace that may list and watch pods.
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ozonide
    metrics_path: /prom
    kubernetes_sd_configs:
      - role: pod
        namespaces: {own_namespace: true}
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        regex: ozonide;http
        action: keep
      # The rules and the dashboard use the jobs ozone-om, ozone-scm, ozone-datanode and ozone-s3g.
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
        target_label: job
        replacement: ozone-$1
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
