apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.plumeria.example}
spec:
  attachRequired: false  # Leases fence dead nodes.
  fsGroupPolicy: File    # kubelet passes the group to the plugin, and walks no tree.
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: plumeria}
provisioner: csi.plumeria.example
allowVolumeExpansion: true
reclaimPolicy: Delete
