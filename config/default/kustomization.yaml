# The chart's defaults without the certificates (see ../README.md). Needs Kubernetes 1.30 or later.
resources:
  - ../base
  - ../crd
  - ../admission
  - ../lost-nodes
# To use another registry:
# images:
#   - {name: ghcr.io/colo-operator/colo-operator, newName: registry.example/colo-operator, newTag: 0.2.0}
#   - {name: ghcr.io/colo-operator/colo-agent, newName: registry.example/colo-agent, newTag: 0.2.0}
