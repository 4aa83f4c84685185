{{- if include "trizone.hasArchiveVolume" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: objects
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [{{ ternary "ReadWriteOnce" "ReadWriteMany" .Values.singleMachine }}]
  resources: {requests: {storage: {{ .Values.archive.volume.size -}} }}
  {{- with .Values.archive.volume.className }}
  storageClassName: {{ quote . }}
  {{- end }}
{{- end }}
