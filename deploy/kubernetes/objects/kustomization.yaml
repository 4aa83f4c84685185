# A volume for backups, exports and imports, shared by the routers of all zones. It is not needed with an S3 store.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [claim.yaml]
patches:
  - target: {kind: StatefulSet, name: router-.*}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: router}
      spec:
        template:
          spec:
            containers:
              - name: router
                volumeMounts:
                  - {mountPath: /var/lib/trizone/data/archive, readOnly: false}
                  - {mountPath: /var/lib/trizone/data/buckets, readOnly: false}
            volumes:
              - {name: objects, emptyDir: null, persistentVolumeClaim: {claimName: objects}}
