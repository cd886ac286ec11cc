#!/usr/bin/env bash
# Builds REPOSITORY-operator:TAG, REPOSITORY-agent:TAG and REPOSITORY-vm:TAG with Docker. They have the same files as those of a release.
# SDK_IMAGE and BUILD_IMAGE replace the images in which the Dockerfile compiles. A tag is resolved to its digest once.
# RELEASING.md explains QEMU_VERSION and DEBIAN_MIRROR.
# PLATFORMS=linux/amd64,linux/arm64 builds for both, which needs Docker's containerd image store.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${REPOSITORY:?for example registry.example/colo}" "${TAG:?for example 0.2.0}"

pinned() {
  local image=${!1:-$(sed -n "s/^ARG $1=//p" Dockerfile)}
  [[ $image == *@* ]] || image+=@$(docker buildx imagetools inspect "$image" --format '{{json .Manifest.Digest}}' | tr -d '"')
  [[ $image =~ @sha256:[0-9a-f]{64}$ ]] || { echo "cannot resolve the digest of ${image%%@*}" >&2; return 1; }
  echo "$image"
}

for variable in RUNTIME_IMAGE AGENT_RUNTIME_IMAGE VM_BASE_IMAGE; do
  [[ -z ${!variable:-} ]] || echo "warning: $variable has no effect, because the images are made from Debian's packages" >&2
done
sdk=$(pinned SDK_IMAGE)
builder=$(pinned BUILD_IMAGE)
for part in operator agent vm; do
  docker build --target "$part" -t "$REPOSITORY-$part:$TAG" --build-arg "SDK_IMAGE=$sdk" --build-arg "BUILD_IMAGE=$builder" \
    ${QEMU_VERSION:+--build-arg "QEMU_VERSION=$QEMU_VERSION"} ${DEBIAN_MIRROR:+--build-arg "DEBIAN_MIRROR=$DEBIAN_MIRROR"} \
    ${PLATFORMS:+--platform "$PLATFORMS"} --label "dev.colo.sdk-image=$sdk" --label "dev.colo.build-image=$builder" .
done
echo "SDK_IMAGE=$sdk BUILD_IMAGE=$builder"
