apiVersion: v1
kind: ConfigMap
metadata:
  name: trizone
  annotations:
    trizone.org/secure: {{ quote .Values.security.enabled }}
data:
  cluster.yaml: |
    {{- include "trizone.settings" . | nindent 4 }}
