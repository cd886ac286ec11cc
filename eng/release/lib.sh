# Names and helpers that the stages of a release share. Sourcing it changes to the root of the repository.
# shellcheck shell=bash disable=SC2034
set -euo pipefail
shopt -s inherit_errexit
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

version=$(sed -n 's|.*<Version>\(.*\)</Version>.*|\1|p' Directory.Build.props)
repository=${REPOSITORY:-$(awk '$1 == "repository:" { print $2; exit }' charts/colo-operator/values.yaml)}
read -ra architectures <<<"${ARCHITECTURES:-amd64 arm64}"
readonly version repository architectures out=$PWD/artifacts/release staged=$PWD/artifacts/release-stages
readonly cache=${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator
declare -rA dotnet_name=([amd64]=x64 [arm64]=arm64) gnu_name=([amd64]=x86_64 [arm64]=aarch64)

say() { echo "release: $*" >&2; }
die() { say "error: $*"; exit 1; }
digest() { sha256sum | cut -c1-16; }
sha256_of() { openssl dgst -sha256 -r <"$1" | cut -d ' ' -f 1; }
pack_tar() { tar --create --sort=name --owner=0 --group=0 --numeric-owner --mode=a-s "$@"; }

# digest_of PATH...: covers the names and contents of all files.
digest_of() { find "$@" -type f -print0 | sort -z | xargs -0 sha1sum | digest; }

require_programs() { [[ -e $staged/$1/complete ]] || die "the programs for $1 are missing. Run: make release STAGES=programs"; }

# write_sbom FOLDER NAME
write_sbom() {
  local syft
  syft=$(eng/release/conda.sh syft)
  SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none "$syft" scan "dir:$1" --quiet --base-path "$1" \
    --override-default-catalogers dpkg-db-cataloger,dotnet-deps-binary-cataloger --select-catalogers=-file \
    --source-name "$2" --source-version "$version" --output "spdx-json=$out/$2.spdx.json"
}

for architecture in "${architectures[@]}"; do
  [[ -n ${dotnet_name[$architecture]:-} ]] || die "ARCHITECTURES has '$architecture'. Use amd64, arm64 or both"
done
[[ $repository =~ ^[a-z0-9][a-z0-9.-]*(:[0-9]+)?(/[a-z0-9][a-z0-9._-]*)+$ ]] ||
  die "REPOSITORY is '$repository'. Use a name in lower case without a tag, such as registry.example/colo"
for variable in DOCS_URL DOWNLOAD_URL; do
  [[ ${!variable:-} =~ ^(https?://[^[:space:]\"\\]+)?$ ]] || die "$variable is '${!variable}', which is not an http or https URL"
done
mkdir -p "$out" "$staged"
