{{- if .Values.monitoring.enabled }}
{{- $here := printf "namespace=%q" .Release.Namespace }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: trizone
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: trizone}
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
      # The labels that the dashboards in deploy/monitoring use.
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: process}
        - {sourceLabels: [__meta_kubernetes_pod_label_trizone_org_az], targetLabel: az}
        - {sourceLabels: [__meta_kubernetes_pod_container_name], targetLabel: job}
        - {sourceLabels: [job], regex: (node|router), targetLabel: job, replacement: "${1}s"}
      {{- if .Values.security.enabled }}
      scheme: https
      tlsConfig:
        # Pods are scraped by IP address, so verify a name that all their certificates have.
        serverName: localhost
        ca: {secret: {name: trizone-monitor, key: ca.crt}}
        cert: {secret: {name: trizone-monitor, key: tls.crt}}
        keySecret: {name: trizone-monitor, key: tls.key}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: trizone
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  groups:
    - name: trizone
      rules:
        - alert: TrizonePartitionWithoutLeader
          expr: max by (namespace, partition) (trizone_node_is_leader{ {{- $here -}} }) == 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: Partition {{ "{{ $labels.partition }}" }} has no leader, so its writes fail.
        - alert: TrizoneNoRouter
          expr: absent(trizone_router_catalog_version{ {{- $here -}} })
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: No router responds.
        - alert: TrizoneServerErrors
          expr: >-
            sum by (namespace) (rate(trizone_router_requests_total{ {{- $here }}, error=~"InternalServerError|ServiceUnavailable"}[5m]))
            / sum by (namespace) (rate(trizone_router_requests_total{ {{- $here -}} }[5m])) > 0.01
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: More than 1 % of the requests fail with a server error.
        - alert: TrizoneNodeDown
          expr: (count(trizone_node_peers{ {{- $here -}} }) or vector(0)) < {{ with .Values.node.replicas }}{{ add .a .b .c }}{{ end }}
          for: 5m
          labels: {severity: warning, namespace: {{ quote .Release.Namespace -}} }
          annotations:
            summary: A storage node is down. A failure in another zone can stop writes.
        - alert: TrizoneReplicaBehind
          expr: max by (namespace, follower) (trizone_node_follower_lag_entries{ {{- $here -}} }) > 10000
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: A replica on {{ "{{ $labels.follower }}" }} is far behind its leader.
        - alert: TrizoneReplicaDiverged
          expr: max by (namespace, pod, partition) (trizone_node_diverged{ {{- $here -}} }) == 1
          labels: {severity: critical}
          annotations:
            summary: A replica of partition {{ "{{ $labels.partition }}" }} disagreed with the majority. Writes may be missing.
        - alert: TrizoneVolumeAlmostFull
          expr: >-
            kubelet_volume_stats_available_bytes{ {{- $here }}, persistentvolumeclaim=~"data-node-.*|objects"}
            / kubelet_volume_stats_capacity_bytes < 0.15
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: Less than 15 % of the volume {{ "{{ $labels.persistentvolumeclaim }}" }} is free.
{{- end }}
