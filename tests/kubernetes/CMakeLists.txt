# The manifests and the image on a real Kubernetes, whose programs `fetch` gets for x86-64.
if(PLUMERIA_HAS_RADOS AND TARGET plumeria-csi AND CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  add_mount_test(NAME kubernetes.cluster SCRIPT cluster_test.py PART kubernetes ALONE LABELS e2e
    BUILDS plumeria-csi plumeria-lock)
endif()
