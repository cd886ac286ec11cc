# The namespace, roles, operator and agents. Install config/default, which adds the CRD and the admission policies.
namespace: colo-system
resources:
  - namespace.yaml
  - ../rbac
  - ../csi
  - ../manager
  - ../agent
