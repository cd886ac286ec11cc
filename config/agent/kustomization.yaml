resources:
  - daemonset.yaml
  - keeper.yaml
