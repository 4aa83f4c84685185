{{- $hasVolume := include "trizone.hasArchiveVolume" . }}
{{- $account := default dict .Values.router.serviceAccount }}
{{- $accountName := default "router" $account.name }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ dict "name" $accountName "annotations" (default dict $account.annotations) | toJson }}
{{- end }}
{{- range $az, $count := .Values.router.replicas }}
---
# Routers are stateless. The StatefulSet only provides a stable name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: router-{{ $az }}
spec:
  replicas: {{ $count }}
  {{- include "trizone.statefulSet" (list $ "router" $az) | nindent 2 }}
      # Longer than the preStop pause plus timeouts.drain_ms.
      terminationGracePeriodSeconds: 30
      {{- if or $account.create $account.name }}
      serviceAccountName: {{ quote $accountName }}
      {{- end }}
      automountServiceAccountToken: false
      initContainers:
        {{- include "trizone.initContainer" $ | nindent 8 }}
      containers:
        - name: router
          {{- include "trizone.container" $ | nindent 10 }}
          {{- include "trizone.resources" (list $ "router" "400m" "512Mi" "1Gi") | nindent 10 }}
          env:
            - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          {{- with $.Values.archive.s3.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . -}} }
          {{- end }}
          command: [python, -m, router, --config, data/cluster.yaml, --id, $(NAME)]
          ports:
            - {name: http, containerPort: 8000}
            - {name: grpc, containerPort: 8100}
            - {name: metrics, containerPort: 7201}
          # Keep serving until the Service sends new connections elsewhere, then ask the clients to reconnect.
          # Kubernetes gives no signal when all machines have updated their routes.
          lifecycle: {preStop: {exec: {command: [sh, -c, "sleep 2; kill -USR1 1; sleep 8"]}}}
          # Like the liveness probe, this checks only the port. A restart does not help a router that cannot reach a
          # majority or has not reached a node yet.
          startupProbe: {tcpSocket: {port: http}, periodSeconds: 5, timeoutSeconds: 10, failureThreshold: 60}
          livenessProbe: {tcpSocket: {port: http}, periodSeconds: 30, timeoutSeconds: 10, failureThreshold: 6}
          # A router is ready when it has a catalog and can reach a node. The probe does not test writes, because all
          # routers would then leave the service when the majority is lost, and eventually consistent reads would fail.
          readinessProbe:
            httpGet: {path: /, port: http {{- if $.Values.security.enabled }}, scheme: HTTPS{{ end -}} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          volumeMounts:
            {{- include "trizone.mounts" (list $ "router") | nindent 12 }}
            # Read-only without a shared volume, because a backup that is stored in a pod is lost with the pod.
            # The router then refuses the requests that need an archive.
            {{- range list "archive" "buckets" }}
            - {name: objects, mountPath: /var/lib/trizone/data/{{ . }}, subPath: {{ . }}, readOnly: {{ not $hasVolume -}} }
            {{- end }}
      volumes:
        {{- include "trizone.volumes" (list $ "router") | nindent 8 }}
        {{- if $hasVolume }}
        - {name: objects, persistentVolumeClaim: {claimName: objects}}
        {{- else }}
        - {name: objects, emptyDir: {}}
        {{- end }}
{{- end }}
