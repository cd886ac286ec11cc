resources:
  - driver.yaml
