# The manifests and the image on a real Kubernetes.
if(PLUMERIA_HAS_RADOS AND TARGET plumeria-csi)
  add_mount_test(NAME kubernetes.cluster SCRIPT cluster_test.py TIER long ALONE LABELS e2e
    BUILDS plumeria-csi plumeria-lock)
endif()
