{{- if .Values.security.enabled }}
# An idle pod for the operator's commands: `kubectl exec deployment/admin -- trizone status`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: admin
spec:
  selector:
    matchLabels: { {{- include "trizone.labels" "admin" -}} }
  template:
    metadata:
      labels: { {{- include "trizone.labels" "admin" -}} }
      annotations:
        kubectl.kubernetes.io/default-container: admin
        trizone.org/settings: {{ include "trizone.settings" . | sha256sum | quote }}
    spec:
      {{- include "trizone.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      initContainers:
        {{- include "trizone.initContainer" . | nindent 8 }}
      containers:
        - name: admin
          {{- include "trizone.smallContainer" . | nindent 10 }}
          command: [sleep, infinity]
          volumeMounts:
            {{- include "trizone.mounts" (list . "operator") | nindent 12 }}
      volumes:
        {{- include "trizone.volumes" (list . "operator") | nindent 8 }}
{{- end }}
