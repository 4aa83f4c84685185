apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: node
spec:
  serviceName: node
  replicas: 1
  podManagementPolicy: Parallel
  # The three StatefulSets are independent, so a rolling update would restart all nodes at the same time.
  # docs/guides/containers.md shows how to restart them one at a time.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7201"}
    spec:
      # Longer than timeouts.drain_ms, because a stopping node first transfers leadership.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: topology.kubernetes.io/zone, operator: In, values: [ZONE]}
      topologySpreadConstraints:
        # If two AZs are given the same zone, the second node stays pending, so that one failure cannot affect both.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: settings
          image: trizone
          env:
            - &name {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Set this to the name of a node that lost its volume. Such a node must be rebuilt and must never start as a
            # new node (docs/guides/containers.md).
            - {name: REBUILD, value: ""}
          command: [sh, -c]
          # All pods need the same cluster id. `init` would generate one per pod, so the id is derived from the
          # namespace.
          args:
            - |
              set -eu
              mkdir -p data nodes
              [ -s data/cluster-id ] || echo "kubernetes-$NAMESPACE" > data/cluster-id
              if [ "$REBUILD" = "$NAME" ] && [ ! -e "nodes/$NAME" ]; then touch "nodes/$NAME.rebuild"; fi
              exec trizone init --config /etc/trizone/cluster.yaml
          securityContext: &confined
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            - {name: data, mountPath: /var/lib/trizone}
            - {name: settings, mountPath: /etc/trizone}
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: node
          image: trizone
          env: [*name]
          command: [python, -m, node, --config, data/cluster.yaml, --id, $(NAME)]
          ports:
            - {name: grpc, containerPort: 7101}
            - {name: metrics, containerPort: 7201}
          # The probes check that the node responds, not that its partitions have a majority. Killing the surviving
          # nodes would delay the next majority. Each check starts Python, which is slow when all cores are busy.
          startupProbe: {exec: &health {command: [sh, -c, 'exec trizone health "$NAME"']}, periodSeconds: 5, timeoutSeconds: 15, failureThreshold: 60}
          readinessProbe: {exec: *health, periodSeconds: 15, timeoutSeconds: 15, failureThreshold: 2}
          # Allow three minutes, because a slow node still counts towards its partitions' majorities.
          livenessProbe: {exec: *health, periodSeconds: 30, timeoutSeconds: 15, failureThreshold: 6}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext: *confined
          volumeMounts: *mounts
      volumes:
        - {name: settings, configMap: {name: trizone}}
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
