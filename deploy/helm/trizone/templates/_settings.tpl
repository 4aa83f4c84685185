{{/* Rejects values that contradict each other or would have no effect. */}}
{{- define "trizone.validate" -}}
{{- $s3 := .Values.archive.s3 -}}
{{- $settings := .Values.settings -}}
{{- $account := default dict .Values.router.serviceAccount -}}
{{- /* `kubeVersion` in Chart.yaml would also block the upgrade of an existing installation. */ -}}
{{- if and .Release.IsInstall (semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version) -}}
  {{- fail (printf "Trizone requires Kubernetes 1.33 or later, not %s. With `helm template`, set --kube-version" .Capabilities.KubeVersion.Version) -}}
{{- else if and $account.annotations (not $account.create) -}}
  {{- fail "router.serviceAccount.annotations requires router.serviceAccount.create" -}}
{{- else if has $account.name (list "node" "rollout" "prepare") -}}
  {{- fail (printf "router.serviceAccount.name cannot be %s, which is the account of another component" $account.name) -}}
{{- else if and (not .Values.singleMachine) (lt (len (uniq (values .Values.zones))) 3) -}}
  {{- fail "zones.a, zones.b and zones.c must be three different zones. For one machine, set singleMachine=true" -}}
{{- else if and $s3.url .Values.archive.volume.enabled -}}
  {{- fail "set either archive.s3.url or archive.volume.enabled, not both" -}}
{{- else if and $s3.url (not $s3.endpoint) -}}
  {{- fail "archive.s3.url requires archive.s3.endpoint" -}}
{{- else if and (or $s3.endpoint $s3.credentialsSecret) (not $s3.url) -}}
  {{- fail "archive.s3.endpoint and archive.s3.credentialsSecret require archive.s3.url" -}}
{{- else if and (or .Values.security.hosts (eq (toString .Values.security.certManager) "true")) (not .Values.security.enabled) -}}
  {{- fail "security.hosts and security.certManager require security.enabled" -}}
{{- else if or $settings.nodes $settings.routers (dig "dax" "nodes" "" $settings) -}}
  {{- fail "settings must not list processes. Use node.replicas, router.replicas and dax.enabled" -}}
{{- else if or (dig "archive" "url" "" $settings) (dig "s3" "buckets_folder" "" $settings) -}}
  {{- fail "settings must not choose where files are stored. Use archive.volume or archive.s3" -}}
{{- else if and $s3.url (omit (default dict $settings.s3) "import_encoding") -}}
  {{- fail "settings.s3 would override archive.s3. Set the server and the credentials in archive.s3" -}}
{{- else if or $settings.private_links (omit (default dict $settings.security) "encryption") -}}
  {{- fail "the pods cannot mount the files of settings.security or settings.private_links. Use security.enabled" -}}
{{- end -}}
{{- end }}

{{/*
cluster.yaml. It lists only the first pod of each StatefulSet, so that scaling restarts no other pod. A pod's address
changes at every start, so each process listens on all interfaces.
*/}}
{{- define "trizone.settings" -}}
{{- include "trizone.validate" . -}}
{{- $nodes := list }}{{ $routers := list }}{{ $caches := list -}}
{{- range $az := list "a" "b" "c" -}}
  {{- $common := dict "az" (print "az-" $az) "listen_host" "0.0.0.0" "metrics_port" 7201 -}}
  {{- $id := printf "node-%s-0" $az -}}
  {{- $nodes = append $nodes (merge (dict "id" $id "host" (print $id ".node") "port" 7101 "data" (print "/var/lib/trizone/nodes/" $id)) $common) -}}
  {{- $id = printf "router-%s-0" $az -}}
  {{- $routers = append $routers (merge (dict "id" $id "http_host" (print $id ".router") "http_port" 8000 "grpc_port" 8100) $common) -}}
  {{- $caches = append $caches (merge (dict "id" (printf "dax-%s-0" $az) "host" (print "dax-" $az) "port" 8111 "peer_port" 7101) $common) -}}
{{- end -}}
{{- $own := dict "nodes" $nodes "routers" $routers -}}
{{- if .Values.dax.enabled }}{{ $_ := set $own "dax" (dict "nodes" $caches) }}{{ end -}}
{{- with .Values.archive.s3 }}{{ if .url -}}
  {{- $_ := set $own "archive" (dict "url" .url) -}}
  {{- $_ := set $own "s3" (dict "endpoint" .endpoint "region" .region "credential_chain" true) -}}
{{- end }}{{ end -}}
{{- toYaml (mergeOverwrite $own (deepCopy .Values.settings)) -}}
{{- end }}

{{- define "trizone.hasArchiveVolume" -}}
{{- if or .Values.archive.volume.enabled (and .Values.singleMachine (not .Values.archive.s3.url)) }}true{{ end -}}
{{- end }}

{{- define "trizone.usesCertManager" -}}
{{- $choice := toString .Values.security.certManager -}}
{{- $isInstalled := .Capabilities.APIVersions.Has "cert-manager.io/v1" -}}
{{- if and .Values.security.enabled (or (eq $choice "true") (and (eq $choice "auto") $isInstalled)) }}true{{ end -}}
{{- end }}

{{/* The names in the certificate of the routers and cache nodes, as a JSON array. */}}
{{- define "trizone.routerHosts" -}}
{{- $hosts := .Values.security.hosts -}}
{{- range $service := ternary (list "trizone" "trizone-dax") (list "trizone") .Values.dax.enabled -}}
  {{- $name := print $service "." $.Release.Namespace -}}
  {{- $hosts = concat $hosts (list $service $name (print $name ".svc") (print $name ".svc." $.Values.security.clusterDomain)) -}}
{{- end -}}
{{- range $az, $count := .Values.router.replicas -}}
  {{- range until (int $count) }}{{ $hosts = append $hosts (printf "router-%s-%d.router" $az .) }}{{ end -}}
  {{- if $.Values.dax.enabled }}{{ $hosts = append $hosts (print "dax-" $az) }}{{ end -}}
{{- end -}}
{{- toJson $hosts -}}
{{- end }}
