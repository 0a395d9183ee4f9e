apiVersion: v1
kind: Namespace
metadata:
  name: plumeria
  labels: {pod-security.kubernetes.io/enforce: privileged}
