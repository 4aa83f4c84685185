apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: node
spec:
  serviceName: node
  replicas: 1
  podManagementPolicy: Parallel
  # The AZs know nothing of each other: all three would restart their nodes at the same time. docs/guides/containers.md restarts them
  # one after the other.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7201"}
    spec:
      # Longer than timeouts.drain_ms: a stopping node hands its leaderships over first.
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
        # Should two AZs have been given the same zone, the second node waits instead of making one failure take both.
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
            # The name of a node that lost its volume: it must be rebuilt, never start as a new one (docs/guides/containers.md).
            - {name: REBUILD, value: ""}
          command: [sh, -c]
          # All pods need the same cluster id, and `init` would draw one each: here the cluster is its namespace.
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
          # Does it answer? Not whether its partitions have a majority: killing who is left of one would cost the next.
          # The check starts a Python: on a machine whose cores are all busy that takes its time.
          startupProbe: {exec: &health {command: [sh, -c, 'exec trizone health "$NAME"']}, periodSeconds: 5, timeoutSeconds: 15, failureThreshold: 60}
          readinessProbe: {exec: *health, periodSeconds: 15, timeoutSeconds: 15, failureThreshold: 2}
          # Three minutes: a node that is only slow still counts in its majorities.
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
