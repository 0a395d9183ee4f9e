# Volumes on one store in a Ceph pool. docs/guide/kubernetes.md tells what to add to this.
namespace: plumeria
resources: [namespace.yaml, driver.yaml, lockd.yaml, mount.yaml, plugin.yaml, controller.yaml]
images:
  - {name: localhost/plumeria, newTag: 1.3.0}
configMapGenerator:
  - name: plumeria
    literals:
      - STORE=rados://plumeria/kubernetes
      - CEPH_ARGS=--id plumeria
      - MOUNT_OPTIONS=cache-size=256M
  - name: plumeria-mount
    files: [mount.sh]
