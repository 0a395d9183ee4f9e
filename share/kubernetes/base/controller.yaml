# Creates, expands and deletes volumes, through the mount of its node. Kubernetes' three sidecars
# watch the claims and the attachments, and only they use the rights below.
apiVersion: apps/v1
kind: Deployment
metadata: {name: plumeria-controller}
spec:
  selector:
    matchLabels: {app: plumeria-controller}
  template:
    metadata:
      labels: {app: plumeria-controller}
    spec:
      priorityClassName: system-cluster-critical
      serviceAccountName: plumeria-controller
      nodeSelector: {kubernetes.io/os: linux}
      # No pod with a volume starts without the attacher, so it soon leaves a node that has failed.
      tolerations:
        - {key: node.kubernetes.io/not-ready, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 30}
      securityContext: {runAsUser: 0}  # The sockets are root's.
      containers:
        - name: plumeria
          image: localhost/plumeria
          command: [plumeria-csi, --root=/var/lib/plumeria/mnt, --socket=/csi/csi.sock, --controller]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: mount, mountPath: /var/lib/plumeria, mountPropagation: HostToContainer}
            - {name: sockets, mountPath: /run/plumeria}
            - {name: csi, mountPath: /csi}
        - name: provisioner
          image: registry.k8s.io/sig-storage/csi-provisioner:v6.4.1
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=60s]
          volumeMounts:
            - {name: csi, mountPath: /csi}
        - name: resizer
          image: registry.k8s.io/sig-storage/csi-resizer:v2.3.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            - --handle-volume-inuse-error=false
          volumeMounts:
            - {name: csi, mountPath: /csi}
        # The driver has nothing to attach, so this one confirms each attachment by itself.
        - name: attacher
          image: registry.k8s.io/sig-storage/csi-attacher:v4.13.1
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=60s]
          volumeMounts:
            - {name: csi, mountPath: /csi}
      volumes:
        - name: mount
          hostPath: {path: /var/lib/plumeria, type: DirectoryOrCreate}
        - name: sockets
          hostPath: {path: /run/plumeria, type: DirectoryOrCreate}
        - name: csi
          emptyDir: {}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: plumeria-controller}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: plumeria-controller}
rules:
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, patch, delete]
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create, update, patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csinodes, volumeattributesclasses]
    verbs: [get, list, watch]
  - {apiGroups: [storage.k8s.io], resources: [volumeattachments], verbs: [get, list, watch, patch]}
  - {apiGroups: [storage.k8s.io], resources: [volumeattachments/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: plumeria-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: plumeria-controller}
subjects: [{kind: ServiceAccount, name: plumeria-controller}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: plumeria-controller}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: plumeria-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: plumeria-controller}
subjects: [{kind: ServiceAccount, name: plumeria-controller}]
