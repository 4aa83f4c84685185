{{/* The parts that the pods share. A template that takes a list expects the chart's context first. */}}

{{- define "trizone.labels" -}}
app.kubernetes.io/name: trizone, app.kubernetes.io/component: {{ . }}
{{- end }}

{{/* All pods meet the Pod Security Standard `restricted`. */}}
{{- define "trizone.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "trizone.container" -}}
image: {{ print .Values.image.repository ":" (default .Chart.AppVersion .Values.image.tag) | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "trizone.smallContainer" -}}
{{ include "trizone.container" . }}
resources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 512Mi}
{{- end }}

{{/* Takes the component, and its default CPU request, memory request and memory limit. */}}
{{- define "trizone.resources" -}}
{{- $values := (first .).Values -}}
{{- $requests := ternary (dict "cpu" "50m" "memory" "192Mi") (dict "cpu" (index . 2) "memory" (index . 3)) $values.singleMachine -}}
resources: {{ (get $values (index . 1)).resources | default (dict "requests" $requests "limits" (dict "memory" (index . 4))) | toJson }}
{{- end }}

{{/* A StatefulSet's spec, up to and including the scheduling rules of its pods. Takes the component and the AZ. */}}
{{- define "trizone.statefulSet" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $az := index . 2 -}}
{{- $labels := include "trizone.labels" $component -}}
serviceName: {{ $component }}
podManagementPolicy: Parallel
# Kubernetes would roll all zones at once. The Deployment `rollout` replaces the pods one at a time instead.
updateStrategy: {type: OnDelete}
selector:
  matchLabels: { {{- $labels }}, trizone.org/az: az-{{ $az -}} }
template:
  metadata:
    labels: { {{- $labels }}, trizone.org/az: az-{{ $az -}} }
    annotations:
      kubectl.kubernetes.io/default-container: {{ $component }}
      trizone.org/settings: {{ include "trizone.settings" $ | sha256sum | quote }}
      prometheus.io/scrape: "true"
      prometheus.io/port: "7201"
      {{- if $.Values.security.enabled }}
      prometheus.io/scheme: https
      {{- end }}
  spec:
    {{- include "trizone.pod" $ | nindent 4 }}
    {{- if not $.Values.singleMachine }}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            - matchExpressions:
                - {key: topology.kubernetes.io/zone, operator: In, values: [{{ get $.Values.zones $az | quote }}]}
      {{- if eq $component "node" }}
      # A node stays pending if its zone has a node of another AZ, because one failure would then stop both.
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: topology.kubernetes.io/zone
            labelSelector:
              matchLabels: { {{- $labels -}} }
            mismatchLabelKeys: [trizone.org/az]
      {{- end }}
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: { {{- $labels -}} }
    {{- end }}
{{- end }}

{{/* The init container, which writes the settings to the data directory. Its `env` comes last, for additions. */}}
{{- define "trizone.initContainer" -}}
- name: settings
  {{- include "trizone.smallContainer" . | nindent 2 }}
  command: [sh, -c]
  # All pods need the same cluster id. `init` would generate one per pod, so the id is derived from the namespace.
  args:
    - |
      set -eu
      mkdir -p data nodes
      [ -s data/cluster-id ] || echo "kubernetes-$NAMESPACE" > data/cluster-id
      if [ "${REBUILD:-}" = "$NAME" ] && [ ! -e "nodes/$NAME" ]; then touch "nodes/$NAME.rebuild"; fi
      exec ${INIT:-trizone init} --config /etc/trizone/cluster.yaml
  volumeMounts:
    - {name: data, mountPath: /var/lib/trizone}
    - {name: settings, mountPath: /etc/trizone}
    - {name: tmp, mountPath: /tmp}
  env:
    - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
    {{- if .Values.security.enabled }}
    - {name: INIT, value: python -m deploy.secure}
    {{- end }}
{{- end }}

{{/* The volumes of a role, and their mounts. A pod gets only the secrets that its role needs. */}}
{{- define "trizone.volumes" -}}
{{- $isSecure := (first .).Values.security.enabled }}{{ $role := index . 1 -}}
- {name: settings, configMap: {name: trizone}}
- {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
{{- if ne $role "node" }}
- {name: data, emptyDir: {sizeLimit: 16Mi}}
{{- end }}
{{- if ne $role "operator" }}
- {name: keys, secret: {secretName: trizone-root-key, optional: {{ not $isSecure }}, defaultMode: 0440}}
{{- end }}
{{- if $isSecure }}
- {name: tls, secret: {secretName: trizone-{{ $role }}, defaultMode: 0440}}
{{- if ne $role "node" }}
- {name: access, secret: {secretName: trizone-access, defaultMode: 0440}}
{{- end }}
{{- end }}
{{- end }}

{{- define "trizone.mounts" -}}
{{- $role := index . 1 -}}
- {name: data, mountPath: /var/lib/trizone}
- {name: settings, mountPath: /etc/trizone}
- {name: tmp, mountPath: /tmp}
{{- if ne $role "operator" }}
- {name: keys, mountPath: /var/lib/trizone-keys, readOnly: true}
{{- end }}
{{- if (first .).Values.security.enabled }}
- {name: tls, mountPath: /var/lib/trizone-security/certificates/{{ $role }}, readOnly: true}
{{- if ne $role "node" }}
- {name: access, mountPath: /var/lib/trizone-security/access, readOnly: true}
{{- end }}
{{- end }}
{{- end }}

{{/*
A probe that requests a path from the metrics port. Takes the role, the path, and a command that checks the response.
The kubelet's own HTTP probe has no client certificate, and a Python program starts too slowly on a busy machine.
*/}}
{{- define "trizone.probe" -}}
{{- $request := printf `printf 'GET %s HTTP/1.0\r\n\r\n'` (index . 2) -}}
exec:
  command:
    - bash
    - -c
    - >-
      {{- if (first .).Values.security.enabled }}
      cd /var/lib/trizone-security/certificates/{{ index . 1 }} && {{ $request }} |
      openssl s_client -quiet -verify_quiet -verify_return_error -CAfile ca.crt -cert tls.crt -key tls.key
      -connect 127.0.0.1:7201 | {{ index . 3 }}
      {{- else }}
      exec 3<>/dev/tcp/127.0.0.1/7201 && {{ $request }} >&3 && {{ index . 3 }} <&3
      {{- end }}
timeoutSeconds: 15
{{- end }}

{{/* A service account and its Role, whose `rules` must follow. Takes only a name and annotations. */}}
{{- define "trizone.account" -}}
{{- $name := first . }}{{ $metadata := dict "name" $name -}}
{{- with index . 1 }}{{ $_ := set $metadata "annotations" . }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name -}} }
subjects:
  - {kind: ServiceAccount, name: {{ $name -}} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
{{- end }}
