# The base in Rook's namespace, with the monitors and the key from the Secrets that Rook maintains.
# Neither that namespace nor pool.yaml is part of it, so that `kubectl delete -k` deletes no data.
namespace: rook-ceph
resources: [../base]
patches:
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: Namespace
      metadata: {name: plumeria}
  - target: {group: apps, name: plumeria-(mount|lockd)}
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: MONITORS
          valueFrom:
            secretKeyRef: {name: rook-ceph-config, key: mon_host}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: CEPH_ARGS
          value: $(CEPH_ARGS) --mon-host $(MONITORS) --keyfile /etc/ceph/plumeria
  - target: {group: apps, name: plumeria-(mount|lockd)}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            volumes:
              - name: ceph
                secret: {secretName: rook-ceph-client-plumeria}
