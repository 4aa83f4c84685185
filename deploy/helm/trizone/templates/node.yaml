{{- range $az, $count := .Values.node.replicas }}
{{- $responds := include "trizone.probe" (list $ "node" "/metrics" "grep '^trizone_node_peers '") }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: node-{{ $az }}
spec:
  replicas: {{ $count }}
  {{- include "trizone.statefulSet" (list $ "node" $az) | nindent 2 }}
      # Time for a pod that is scaled away to move its replicas. Other pods only transfer leadership, within seconds.
      terminationGracePeriodSeconds: 3600
      serviceAccountName: node
      initContainers:
        {{- include "trizone.initContainer" $ | nindent 8 }}
            - name: REBUILD
              value: {{ ternary $.Values.node.rebuild "" (eq $.Values.node.rebuild (printf "node-%s-0" $az)) | quote }}
      containers:
        - name: node
          {{- include "trizone.container" $ | nindent 10 }}
          {{- include "trizone.resources" (list $ "node" "1" "2Gi" "2Gi") | nindent 10 }}
          env:
            - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          # Runs `python -m node`. A pod that is not in cluster.yaml joins the cluster.
          command: [python, -m, deploy.pod, start, $(NAME), --config, data/cluster.yaml]
          # If the pod was scaled away, this moves its replicas to other nodes and removes it from the cluster.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    exec python -m deploy.pod stop "$NAME" --config data/cluster.yaml \
                      --api https://kubernetes.default.svc --account /var/run/secrets/kubernetes.io/serviceaccount
          ports:
            - {name: grpc, containerPort: 7101}
            - {name: metrics, containerPort: 7201}
          # Startup and liveness check that the node responds, not that its partitions have a majority. Killing the
          # surviving nodes would delay the next majority. A node's gauges are missing if its event loop hangs.
          startupProbe:
            {{- $responds | nindent 12 }}
            periodSeconds: 5
            failureThreshold: 60
            terminationGracePeriodSeconds: 30
          # Allow three minutes, because a slow node still counts towards its partitions' majorities.
          livenessProbe:
            {{- $responds | nindent 12 }}
            periodSeconds: 30
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # Drains and rollouts wait for this probe. It prints the response's last line, so the pod's events give the
          # reason for a failure.
          readinessProbe:
            {{- include "trizone.probe" (list $ "node" "/ready" "{ line=$(tail -n 1); echo $line; [[ $line = ready ]]; }") | nindent 12 }}
            periodSeconds: 5
            failureThreshold: 3
          volumeMounts:
            {{- include "trizone.mounts" (list $ "node") | nindent 12 }}
      volumes:
        {{- include "trizone.volumes" (list $ "node") | nindent 8 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $.Values.node.storage.size -}} }}
        {{- with $.Values.node.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
