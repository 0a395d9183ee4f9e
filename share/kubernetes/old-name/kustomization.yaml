# Keeps the driver's former name, which older PersistentVolumes have for good.
# See "Upgrading and restarting" in docs/guide/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: CSIDriver, name: csi.plumeria}
    patch: |
      - {op: replace, path: /metadata/name, value: csi.plumeria.example}
  - target: {kind: StorageClass, name: plumeria}
    patch: |
      - {op: replace, path: /provisioner, value: csi.plumeria.example}
  - target: {group: apps, name: plumeria-(plugin|controller)}
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/command/-
        value: --name=csi.plumeria.example
