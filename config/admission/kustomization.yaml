# For Kubernetes 1.30 and later.
resources:
  - policy.yaml
  - csi-policy.yaml
  - status-policy.yaml
  - rights-policy.yaml
  - vm-policy.yaml
  - deletion-policy.yaml
  - drain-policy.yaml
  - drill-policy.yaml
