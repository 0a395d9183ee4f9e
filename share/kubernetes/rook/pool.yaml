# A pool and a Ceph user for the store rados://plumeria/kubernetes.
# Deleting the CephBlockPool deletes the data of all volumes.
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: plumeria, namespace: rook-ceph}
spec:
  failureDomain: host
  replicated: {size: 3}
---
apiVersion: ceph.rook.io/v1
kind: CephClient
metadata: {name: plumeria, namespace: rook-ceph}
spec:
  caps:
    mon: allow r, allow command "osd blocklist" with blocklistop=add
    osd: allow rw pool=plumeria namespace=kubernetes
