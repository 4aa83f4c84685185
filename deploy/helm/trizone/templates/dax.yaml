{{- if .Values.dax.enabled }}
{{- $labels := include "trizone.labels" "dax" }}
apiVersion: v1
kind: Service
metadata:
  name: trizone-dax
spec:
  selector: { {{- $labels -}} }
  ports:
    - {name: dax, port: 8111, targetPort: dax}
{{- range $az := list "a" "b" "c" }}
---
# DAX clients connect to the IP addresses that the cluster reports, so each cache node has an address that stays.
apiVersion: v1
kind: Service
metadata:
  name: dax-{{ $az }}
spec:
  publishNotReadyAddresses: true
  selector: { {{- $labels }}, trizone.org/az: az-{{ $az -}} }
  ports:
    - {name: dax, port: 8111, targetPort: dax}
    - {name: grpc, port: 7101, targetPort: grpc}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dax-{{ $az }}
spec:
  replicas: 1
  {{- include "trizone.statefulSet" (list $ "dax" $az) | nindent 2 }}
      automountServiceAccountToken: false
      initContainers:
        {{- include "trizone.initContainer" $ | nindent 8 }}
      containers:
        - name: dax
          {{- include "trizone.container" $ | nindent 10 }}
          {{- include "trizone.resources" (list $ "dax" "400m" "1Gi" "1Gi") | nindent 10 }}
          command: [python, -m, dax, --config, data/cluster.yaml, --id, dax-{{ $az }}-0]
          ports:
            - {name: dax, containerPort: 8111}
            - {name: grpc, containerPort: 7101}
            - {name: metrics, containerPort: 7201}
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          livenessProbe: {tcpSocket: {port: dax}, periodSeconds: 30, timeoutSeconds: 10, failureThreshold: 10}
          readinessProbe:
            {{- include "trizone.probe" (list $ "router" "/metrics" "grep '^trizone_dax_is_caching 1'") | nindent 12 }}
            periodSeconds: 5
          volumeMounts:
            {{- include "trizone.mounts" (list $ "router") | nindent 12 }}
      volumes:
        {{- include "trizone.volumes" (list $ "router") | nindent 8 }}
{{- end }}
{{- end }}
