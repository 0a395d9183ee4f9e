# The store's coordinator and its standby. A provisional one would end with each pod of the mount.
apiVersion: apps/v1
kind: Deployment
metadata: {name: plumeria-lockd}
spec:
  replicas: 2
  minReadySeconds: 10  # A new pod joins before an old one hands over.
  selector:
    matchLabels: {app: plumeria-lockd}
  template:
    metadata:
      labels: {app: plumeria-lockd}
    spec:
      priorityClassName: system-cluster-critical
      automountServiceAccountToken: false
      hostNetwork: true  # Mounts outside the cluster must reach it too, without NAT.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: plumeria-lockd}
      containers:
        - name: plumeria
          image: localhost/plumeria
          # mkfs writes nothing if the store exists, or if the other replica is making it.
          command:
            - sh
            - -c
            - |
              plumeria status "$STORE" >/dev/null || plumeria mkfs "$STORE"
              exec plumeria lockd "$STORE" --foreground --listen "[$NODE_IP]:0"
          envFrom:
            - configMapRef: {name: plumeria}
          env:
            - name: NODE_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          volumeMounts:
            - {name: ceph, mountPath: /etc/ceph, readOnly: true}
      volumes:
        - name: ceph
          secret: {secretName: plumeria-ceph}
