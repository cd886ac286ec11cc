#!/usr/bin/env bash
# kubevirt.sh FOLDER - installs KubeVirt on the running cluster, unless it is there. FOLDER has kubevirt-operator.yaml, and archives (*.tar)
# with the images virt-operator, virt-api, virt-controller, virt-handler and virt-launcher.
# shellcheck source=tests/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
folder=${1:?usage: tests/cluster/kubevirt.sh FOLDER}

is_available() { api -n kubevirt wait kubevirt/kubevirt --for=condition=Available --timeout="$1"; }
if is_available 0 &>/dev/null; then exit 0; fi

"$here/load.sh" "$folder"/*.tar

# KubeVirt's controllers run on nodes with this label. The scenarios kill only the other two nodes.
api label --overwrite node node3 node-role.kubernetes.io/control-plane=
api apply --server-side --force-conflicts -f "$folder/kubevirt-operator.yaml"
api -n kubevirt scale deployment virt-operator --replicas=1
poll 60 "KubeVirt's CRD" api wait crd/kubevirts.kubevirt.io --for=condition=Established
api apply -f - <<'YAML'
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: {name: kubevirt, namespace: kubevirt}
spec:
  imagePullPolicy: IfNotPresent
  infra:
    replicas: 1
    nodePlacement: {nodeSelector: {kubernetes.io/hostname: node3}}
  configuration:
    imagePullPolicy: IfNotPresent
    developerConfiguration: {useEmulation: true, featureGates: [HotplugVolumes, Snapshot]}
YAML
is_available 10m || { api -n kubevirt get pods -o wide >&2; die "KubeVirt did not become available"; }
