apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.plumeria}
spec:
  attachRequired: true  # Kubernetes enforces ReadWriteOnce only in its step of attaching.
  fsGroupPolicy: File   # kubelet passes the group to the plugin, and walks no tree.
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: plumeria}
provisioner: csi.plumeria
allowVolumeExpansion: true
reclaimPolicy: Delete
