resources:
  - deployment.yaml
  - poddisruptionbudget.yaml
  - drain-guard.yaml
  - flow-control.yaml
