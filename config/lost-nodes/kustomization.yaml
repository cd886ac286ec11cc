# One Role is in kube-node-lease, so this is not a part of ../base, which sets the namespace.
resources:
  - lost-nodes.yaml
