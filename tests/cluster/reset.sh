#!/usr/bin/env bash
# reset.sh [--with-disks] - installs Kubernetes again on the same machines. etcd and the kubelets' state are lost. The pools and images stay,
# unless the disks are removed too.
# shellcheck source-path=SCRIPTDIR source=lib.sh
. "$(dirname "$0")/lib.sh"
readonly control_plane=(etcd kube-apiserver kube-controller-manager kube-scheduler)
nodes=$(node_names) verb=kill
[[ ${1:-} != --with-disks ]] || verb=destroy

for node in $nodes; do "$here/node.sh" "$verb" "$node"; done
for name in "${control_plane[@]}"; do "$here/control.sh" stop "$name"; done
rm -rf "${state:?}"/etcd "$state"/nodes/*/disk/var/lib/kubelet/*
for name in "${control_plane[@]}"; do "$here/control.sh" start "$name"; done
for node in $nodes; do "$here/node.sh" boot "$node"; done
