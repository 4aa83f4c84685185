# Scrape targets. The dashboards expect the `process` label to hold the name of each process in cluster.yaml.
global:
  scrape_interval: 5s
  scrape_timeout: 4s

scrape_configs:
  - job_name: nodes
    static_configs:
      - {targets: ["n1.az-a:7201"], labels: {process: n1, az: az-a}}
      - {targets: ["n2.az-b:7201"], labels: {process: n2, az: az-b}}
      - {targets: ["n3.az-c:7201"], labels: {process: n3, az: az-c}}
    # The name of a service resolves to all its containers. These nodes are labeled with their service and IP address.
    dns_sd_configs:
      - {names: [extra-a, extra-b, extra-c], type: A, port: 7201, refresh_interval: 10s}
    relabel_configs:
      - {source_labels: [__meta_dns_name], regex: "extra-(.)", target_label: az, replacement: "az-$1"}
      - source_labels: [__meta_dns_name, __address__]
        regex: "(extra-.);(.+):7201"
        target_label: process
        replacement: "$1@$2"
  - job_name: routers
    static_configs:
      - {targets: ["r1.az-a:7201"], labels: {process: r1, az: az-a}}
      - {targets: ["r2.az-b:7201"], labels: {process: r2, az: az-b}}
  # These names resolve only while the containers of the profile `dax` are running.
  - job_name: dax
    dns_sd_configs:
      - {names: [d1.az-a, d2.az-b, d3.az-c], type: A, port: 7201, refresh_interval: 10s}
    relabel_configs:
      - {source_labels: [__meta_dns_name], regex: "(.+)[.](.+)", target_label: process, replacement: "$1"}
      - {source_labels: [__meta_dns_name], regex: "(.+)[.](.+)", target_label: az, replacement: "$2"}
  - job_name: balancer
    static_configs:
      - {targets: ["balancer:8404"], labels: {process: balancer}}
