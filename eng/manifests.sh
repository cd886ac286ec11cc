#!/usr/bin/env bash
# Writes what is derived, so that nothing is said twice: the chart's copies of the CRDs (from crds/), and the manifests under config/ (from
# the chart, with its defaults, but with certificates from externally managed Secrets). A test fails if they differ.
#
#   eng/manifests.sh [ROOT]     ROOT: the repository to write into (default: this one)
set -euo pipefail
cd "$(dirname "$0")/.."

root=${1:-$PWD}
helm=$(eng/kube.sh)/helm
chart=charts/colo-operator

# render TEMPLATE FILE [ARGUMENT...]: one template of the chart, without what only Helm needs, and without the blank last line that some versions of Helm print.
render() {
  local template=$1 file=$root/config/$2
  shift 2
  mkdir -p "$(dirname "$file")"
  {
    echo "# Generated from $chart/templates/$template by \`make manifests\`. Do not edit."
    "$helm" template colo-operator "$root/$chart" --namespace colo-system --kube-version 1.35 --show-only "templates/$template" "$@" |
      sed -E '/^ *helm\.sh\/chart: /d; /^# Source: /d; s/^( *app\.kubernetes\.io\/managed-by: )Helm$/\1kustomize/' | sed '1{/^---$/d}; ${/^$/d}'
  } >"$file"
}

main() {
  cp crds/colo.dev_*.yaml "$root/$chart/files/crds/"
  render serviceaccounts.yaml rbac/serviceaccounts.yaml
  render rbac-operator.yaml rbac/operator.yaml --set tls.mode=certManager
  render rbac-agent.yaml rbac/agent.yaml --set tls.mode=certManager
  render rbac-csi.yaml rbac/csi.yaml
  render csi-driver.yaml csi/driver.yaml
  render rbac-people.yaml rbac/people.yaml
  render operator-deployment.yaml manager/deployment.yaml --set tls.mode=certManager
  render poddisruptionbudget.yaml manager/poddisruptionbudget.yaml
  render flow-control.yaml manager/flow-control.yaml
  render drain-guard.yaml manager/drain-guard.yaml
  render agent-daemonset.yaml agent/daemonset.yaml --set tls.mode=certManager
  render keeper-daemonset.yaml agent/keeper.yaml
  render admission-policy.yaml admission/policy.yaml
  render csi-policy.yaml admission/csi-policy.yaml
  render status-policy.yaml admission/status-policy.yaml
  render rights-policy.yaml admission/rights-policy.yaml
  render vm-policy.yaml admission/vm-policy.yaml
  render deletion-policy.yaml admission/deletion-policy.yaml
  render drain-policy.yaml admission/drain-policy.yaml
  render drill.yaml admission/drill-policy.yaml
  render lost-nodes.yaml lost-nodes/lost-nodes.yaml
  render tls-certmanager.yaml certmanager/certificates.yaml --set tls.mode=certManager
  render podmonitor.yaml monitoring/podmonitor.yaml --set monitoring.podMonitor.enabled=true
  render prometheusrule.yaml monitoring/prometheusrule.yaml --set monitoring.prometheusRule.enabled=true
}

main
