#!/usr/bin/env bash
# Packages the chart with REPOSITORY and DOCS_URL as its defaults, and renders install.yaml from that package.
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/lib.sh"
helm=$(eng/release/conda.sh helm)
readonly chart=$staged/colo-operator

# set_default KEY VALUE edits the text, because `helm show values` must keep its comments.
set_default() {
  VALUE=$2 awk -v key="$1:" '
    $1 == key {
      found++
      comment = match($0, / +#/) ? substr($0, RSTART) : ""
      $0 = substr($0, 1, index($0, ":")) " \"" ENVIRON["VALUE"] "\"" comment
    }
    { print }
    END { exit found != 1 }' "$chart/values.yaml" >"$staged/values.yaml" || die "the chart must have exactly one value named $1"
  mv "$staged/values.yaml" "$chart"
}

rm -rf "$chart"
cp -r charts/colo-operator "$chart"
cp LICENSE "$chart"
set_default repository "$repository"
[[ -z ${DOCS_URL:-} ]] || set_default docsUrl "${DOCS_URL%/}"
"$helm" package "$chart" --version "$version" --app-version "$version" --destination "$out" >/dev/null

{
  echo "# ColoOperator $version. Push its images to $repository-operator and -agent, then run: kubectl apply -f install.yaml"
  cat config/base/namespace.yaml
  "$helm" template colo-operator "$out/colo-operator-$version.tgz" --namespace colo-system --kube-version 1.30 |
    sed -E '/^ *helm\.sh\/chart: /d; /^# Source: /d; s/^( *app\.kubernetes\.io\/managed-by: )Helm$/\1kubectl/'
} >"$staged/install.yaml"
# The second pattern is the start of a PEM file in base64.
! grep -qE 'BEGIN [A-Z ]*PRIVATE KEY|LS0tLS1CRUdJTi' "$staged/install.yaml" || die "install.yaml would contain a key or a certificate"
mv "$staged/install.yaml" "$out"
[[ -n ${REPOSITORY:-} ]] || say "the chart names $repository, which is only a placeholder. Set REPOSITORY to your registry"
