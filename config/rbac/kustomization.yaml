resources:
  - serviceaccounts.yaml
  - operator.yaml
  - agent.yaml
  - csi.yaml
  - people.yaml
