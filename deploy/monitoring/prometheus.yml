# Scrapes `ozone local run`. For a cluster, list every daemon of a kind under its job: the rules and the dashboard use these job names.
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ozone-om
    metrics_path: /prom
    static_configs: [{targets: ["127.0.0.1:9874"]}]
  - job_name: ozone-scm
    metrics_path: /prom
    static_configs: [{targets: ["127.0.0.1:9876"]}]
  - job_name: ozone-datanode
    metrics_path: /prom
    static_configs: [{targets: ["127.0.0.1:9882"]}]
  - job_name: ozone-s3g
    metrics_path: /prom
    static_configs: [{targets: ["127.0.0.1:19878"]}]
