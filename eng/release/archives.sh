#!/usr/bin/env bash
# Writes the archive of each architecture, its SBOM, and the krew manifest that names the archives.
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/lib.sh"
readonly url=${DOWNLOAD_URL:-http://localhost:8000}

cat >"$staged/colo.yaml" <<YAML
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: colo
spec:
  version: v$version
  homepage: "${DOCS_URL:-http://localhost:4173}"
  shortDescription: Control replicated volumes and VMs
  description: Shows, checks and fails over the volumes and VMs of ColoOperator.
  platforms:
YAML
for architecture in "${architectures[@]}"; do
  require_programs "$architecture"
  name=colo-$version-linux-$architecture
  rm -rf "${staged:?}/$name"
  mkdir -p "$staged/$name/lib"
  cp LICENSE "$staged/$architecture"/launchers/* "$staged/$name"
  cp -al "$staged/$architecture"/{coloctl,colo-agent,colo-backup,colo-vm-keeper,dotnet} "$staged/$name/lib"
  rm "$staged/$name/lib/dotnet/dotnet"
  write_sbom "$staged/$name" "$name"
  pack_tar -C "$staged" "$name" | pigz --no-time >"$out/$name.tar.gz"
  rm -r "${staged:?}/$name"
  cat >>"$staged/colo.yaml" <<YAML
    - selector:
        matchLabels: {os: linux, arch: $architecture}
      uri: "${url%/}/$name.tar.gz"
      sha256: "$(sha256_of "$out/$name.tar.gz")"
      files:
        - {from: "$name/*", to: "."}
      bin: kubectl-colo
YAML
done
mv "$staged/colo.yaml" "$out"
