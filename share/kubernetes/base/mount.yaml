# One daemon on each node mounts the whole store. Volumes are bind mounts of its directories.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: plumeria-mount}
spec:
  selector:
    matchLabels: {app: plumeria-mount}
  # The new pod starts beside the old one, and takes its mount over. With a surge, Kubernetes also
  # replaces a deleted pod while that is still terminating.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: 120  # An image whose daemon soon dies reaches no second node.
  template:
    metadata:
      labels: {app: plumeria-mount}
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      hostNetwork: true  # Any node may become the coordinator.
      hostPID: true      # The daemon must see its callers and its successor.
      terminationGracePeriodSeconds: 600  # the longest wait for a successor
      containers:
        - name: plumeria
          image: localhost/plumeria
          command: [bash, /script/mount.sh, /var/lib/plumeria/mnt]
          envFrom:
            - configMapRef: {name: plumeria}
          env:
            - name: NODE_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          securityContext: {privileged: true}
          # There is no liveness probe, and no limit of memory. Each could end a container that only
          # waits for Ceph, and with it all volumes of the node.
          startupProbe:
            exec: {command: [test, -e, /tmp/mounted]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 600
          # The container outlives a daemon's death, so an update would not notice it otherwise.
          readinessProbe:
            exec: {command: [test, "!", -e, /tmp/died]}
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 3
          resources:
            requests: {cpu: "1", memory: 512Mi}  # This is the CPU weight of all volumes' I/O.
          volumeMounts:
            - {name: mount, mountPath: /var/lib/plumeria, mountPropagation: Bidirectional}
            - {name: sockets, mountPath: /run/plumeria}
            - {name: ceph, mountPath: /etc/ceph, readOnly: true}
            - {name: script, mountPath: /script, readOnly: true}
      volumes:
        - name: mount
          hostPath: {path: /var/lib/plumeria, type: DirectoryOrCreate}
        - name: sockets
          hostPath: {path: /run/plumeria, type: DirectoryOrCreate}
        - name: ceph
          secret: {secretName: plumeria-ceph}
        - name: script
          configMap: {name: plumeria-mount}
