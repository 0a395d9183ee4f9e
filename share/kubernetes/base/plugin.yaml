# Publishes volumes to the pods of its node. It keeps no state, and registers itself with kubelet.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: plumeria-plugin}
spec:
  selector:
    matchLabels: {app: plumeria-plugin}
  template:
    metadata:
      labels: {app: plumeria-plugin}
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      hostNetwork: true  # It uses no network, and so need not wait for that of the pods.
      containers:
        - name: plumeria
          image: localhost/plumeria
          command:
            - plumeria-csi
            - --root=/var/lib/plumeria/mnt
            - --socket=/var/lib/kubelet/plugins_registry/plumeria.sock
            - --node=$(NODE)
          env:
            - name: NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          securityContext: {privileged: true}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: mount, mountPath: /var/lib/plumeria, mountPropagation: HostToContainer}
            - {name: sockets, mountPath: /run/plumeria}
            - {name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional}
            - {name: registry, mountPath: /var/lib/kubelet/plugins_registry}
      volumes:
        - name: mount
          hostPath: {path: /var/lib/plumeria, type: DirectoryOrCreate}
        - name: sockets
          hostPath: {path: /run/plumeria, type: DirectoryOrCreate}
        - name: pods
          hostPath: {path: /var/lib/kubelet/pods, type: Directory}
        - name: registry
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
