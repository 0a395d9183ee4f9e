# The store's coordinator and its standby. A provisional one would end with each pod of the mount.
apiVersion: apps/v1
kind: Deployment
metadata: {name: plumeria-lockd}
spec:
  replicas: 2
  minReadySeconds: 10  # A new pod joins before the other old one hands over.
  # A node has at most one of these pods, so a cluster of two nodes has no room for a surge.
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {app: plumeria-lockd}
  template:
    metadata:
      labels: {app: plumeria-lockd}
    spec:
      priorityClassName: system-cluster-critical
      automountServiceAccountToken: false
      hostNetwork: true  # Mounts outside the cluster must reach it too, without NAT.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: plumeria-lockd}
      containers:
        - name: plumeria
          image: localhost/plumeria
          # The store is made only if CREATE_STORE names it too, so that a mistyped name makes none.
          # mkfs writes nothing if the store exists, or if the other replica is making it.
          command:
            - sh
            - -c
            - |
              if [ "${CREATE_STORE:-}" = "$STORE" ]; then
                plumeria status "$STORE" >/dev/null || plumeria mkfs "$STORE"
              fi
              exec plumeria lockd "$STORE" --foreground --listen "[$NODE_IP]:${LOCKD_PORT:-7412}"
          ports:
            - {name: lockd, containerPort: 7412, hostPort: 7412}
          envFrom:
            - configMapRef: {name: plumeria}
          env:
            - name: NODE_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          # On the host's network, NET_RAW would let it read and forge the node's traffic.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources:
            requests: {cpu: 500m, memory: 128Mi}
          volumeMounts:
            - {name: ceph, mountPath: /etc/ceph, readOnly: true}
      volumes:
        - name: ceph
          secret: {secretName: plumeria-ceph}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: plumeria-lockd}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow  # A node can be drained while Ceph is away.
  selector:
    matchLabels: {app: plumeria-lockd}
