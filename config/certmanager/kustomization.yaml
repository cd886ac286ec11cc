# Use this instead of config/tls if cert-manager is installed.
resources:
  - certificates.yaml
