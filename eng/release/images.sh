#!/usr/bin/env bash
# Writes each image as one OCI archive for all architectures, and its SBOMs. It needs no registry, daemon or emulator.
#
# buildah builds the Dockerfile's last stage on an empty base. The two folders of its stage ROLE-base, Debian and .NET, then go below the
# result as cached layers, because buildah would copy and compress them in every run.
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/lib.sh"
readonly media=application/vnd.oci.image
work=$(mktemp -d "$staged/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
readonly layout=$work/layout

# add_blob TYPE copies its input into the layout, and prints the descriptor.
add_blob() {
  local file sum
  file=$(mktemp -p "$work")
  cat >"$file"
  sum=$(sha256_of "$file")
  jq -n --arg type "$media.$1" --arg sum "$sum" '{mediaType: $type, digest: "sha256:\($sum)", size: $size}' \
    --argjson size "$(stat -c %s "$file")"
  chmod 644 "$file"
  mv "$file" "$layout/blobs/sha256/$sum"
}

# add_layer NAME KEY FOLDER prints the descriptor, and the digest of the uncompressed content.
add_layer() {
  local layer=$cache/layers/$1-$2
  mkdir -p "$cache/layers"
  if [[ ! -e $layer.sum ]]; then
    rm -f "$cache/layers/$1"-*
    pack_tar -C "$3" . >"$work/layer.tar"
    pigz --no-time <"$work/layer.tar" >"$layer.gz"
    sha256_of "$work/layer.tar" >"$layer.part"
    mv "$layer.part" "$layer.sum"
  fi
  add_blob layer.v1.tar+gzip <"$layer.gz" | jq --arg sum "$(<"$layer.sum")" '{descriptor: ., content: "sha256:\($sum)"}'
}

# take_blob FILTER removes the blob whose descriptor the filter selects in the input, and prints it.
take_blob() {
  local file
  file=$layout/blobs/$(jq -r "$1.digest" | tr : /)
  cat "$file"
  rm "$file"
}

# add_image ROLE ARCHITECTURE prints the descriptor of the manifest.
add_image() {
  local role=$1 architecture=$2 root=$work/$1-$2 app=$work/context/artifacts/publish/$1 debian below manifest config
  local buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  debian=$(eng/release/debian.sh "$role" "$architecture")
  mkdir -p "${app%/*}"
  cp -al "$staged/$architecture/images/dotnet" "$root"
  cp -al "$staged/$architecture/images/$role" "$app"
  below=$(add_layer "$role-$architecture" "$(digest_of "$debian"{.recipe,/var/lib/dpkg})" "$debian")
  below+=$(add_layer "dotnet-$architecture" "$(cd "$root" && digest_of .)" "$root")

  "${buildah[@]}" build --quiet --isolation chroot --pull-never --file "$PWD/Dockerfile" --target "$role" --tag image \
    --build-arg PUBLISHED_FROM=published --build-arg={RUNTIME_IMAGE,AGENT_BASE,VM_BASE}=scratch \
    --build-arg "TARGETARCH=$architecture" --label "org.opencontainers.image.version=$version" "$work/context" >/dev/null
  rm -f "$layout/index.json"
  "${buildah[@]}" push --quiet image "oci:$layout"
  manifest=$(take_blob '.manifests[0]' <"$layout/index.json")
  config=$(take_blob .config <<<"$manifest" | jq -c --slurpfile below <(echo "$below") --arg architecture "$architecture" \
    '.architecture = $architecture | .rootfs.diff_ids |= [$below[].content] + . | del(.history, .variant)' | add_blob config.v1+json)
  jq -c --slurpfile below <(echo "$below") --argjson config "$config" \
    '.config = $config | .layers |= [$below[].descriptor] + . | del(.annotations)' <<<"$manifest" |
    add_blob manifest.v1+json | jq --arg architecture "$architecture" '.platform = {os: "linux", $architecture}'

  mv "$app" "$root/app"
  (cd "$debian" && cp -r --parents var/lib/dpkg/status.d usr/lib/os-release usr/share/doc "$root")
  write_sbom "$root" "colo-$role-$version-$architecture"
}

for architecture in "${architectures[@]}"; do require_programs "$architecture"; done
for role in ${ROLES:-operator agent vm}; do
  say "building the image of the $role"
  mkdir -p "$layout/blobs/sha256"
  manifests=$(for architecture in "${architectures[@]}"; do add_image "$role" "$architecture"; done)
  jq -cs --arg type "$media.index.v1+json" '{schemaVersion: 2, mediaType: $type, manifests: .}' <<<"$manifests" | add_blob index.v1+json |
    jq -c --arg name "$repository-$role:$version" --arg tag "$version" '
      .annotations = {"io.containerd.image.name": $name, "org.opencontainers.image.ref.name": $tag} | {schemaVersion: 2, manifests: [.]}
    ' >"$layout/index.json"
  pack_tar -C "$layout" oci-layout index.json blobs >"$out/colo-$role-$version.oci.tar"
  rm -r "$layout"
done
