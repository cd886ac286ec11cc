resources:
  - colo.dev_colonodes.yaml
  - colo.dev_imagesources.yaml
  - colo.dev_protectedvirtualmachines.yaml
  - colo.dev_replicatedvolumes.yaml
  - colo.dev_replicatedvolumesnapshots.yaml
  - colo.dev_snapshotschedules.yaml
  - colo.dev_standbys.yaml
