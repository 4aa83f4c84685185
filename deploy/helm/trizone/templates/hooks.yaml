{{- $cleanUp := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $before := merge (dict "helm.sh/hook" "pre-install,pre-upgrade") $cleanUp }}
{{ include "trizone.account" (list "prepare" (merge (dict "helm.sh/hook-weight" "-1") $before)) }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [trizone], verbs: [get]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [trizone-root-key, trizone-access, trizone-authority]
    verbs: [get]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [trizone-node, trizone-router, trizone-operator, trizone-monitor]
    verbs: [get, update]
---
# Creates the missing Secrets. It runs the new image with the new settings, so a mistake in either stops the upgrade
# before any pod is replaced (deploy/kube/prepare.py).
apiVersion: batch/v1
kind: Job
metadata:
  name: prepare
  annotations: {{ merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $before | toJson }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: { {{- include "trizone.labels" "prepare" -}} }
      annotations:
        trizone.org/settings: {{ include "trizone.settings" . | toJson }}
    spec:
      {{- include "trizone.pod" . | nindent 6 }}
      serviceAccountName: prepare
      restartPolicy: Never
      containers:
        - name: prepare
          {{- include "trizone.smallContainer" . | nindent 10 }}
          command: [python, -m, deploy.kube.prepare, --config, /etc/trizone/cluster.yaml]
          {{- if .Values.security.enabled }}
          args:
            - --secure
            {{- if include "trizone.usesCertManager" . }}
            - --cert-manager
            {{- end }}
            {{- range include "trizone.routerHosts" . | fromJsonArray }}
            - {{ print "--host=" . | quote }}
            {{- end }}
          {{- end }}
          volumeMounts:
            - {name: settings, mountPath: /etc/trizone}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        - name: settings
          downwardAPI:
            items:
              - {path: cluster.yaml, fieldRef: {fieldPath: "metadata.annotations['trizone.org/settings']"}}
---
# Makes Helm wait until all pods are up to date and ready. `--wait` ignores StatefulSets with the strategy OnDelete.
apiVersion: batch/v1
kind: Job
metadata:
  name: wait
  annotations: {{ merge (dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-output-log-policy" "hook-failed") $cleanUp | toJson }}
spec:
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: { {{- include "trizone.labels" "wait" -}} }
    spec:
      {{- include "trizone.pod" . | nindent 6 }}
      serviceAccountName: rollout
      restartPolicy: Never
      containers:
        - name: wait
          {{- include "trizone.smallContainer" . | nindent 10 }}
          command: [python, -m, deploy.kube.rollout, wait]
