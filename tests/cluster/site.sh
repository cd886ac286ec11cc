#!/usr/bin/env bash
# site.sh FROM TO - lets two clusters take turns on the same machines. It cuts the power of the running one, and sets its etcd, pools and
# kubelet state aside under the name FROM. Then it starts the cluster TO, which is empty if it has never run. They share the images,
# certificates, names and addresses.
# shellcheck source-path=SCRIPTDIR source=lib.sh
. "$(dirname "$0")/lib.sh"
readonly from=$state/sites/$1 to=$state/sites/$2
nodes=$(node_names) folders=(etcd)

# on_nodes VERB: all at once.
on_nodes() {
  local node job jobs=()
  for node in $nodes; do "$here/node.sh" "$1" "$node" & jobs+=($!); done
  for job in "${jobs[@]}"; do wait "$job"; done
}

# move SOURCE TARGET
move() {
  [[ -e $1 ]] || return 0
  mkdir -p "${2%/*}"
  mv -T "$1" "$2"
}

[[ -z $stacked ]] || die "the control plane must run outside the nodes"
[[ ! -e $from ]] || die "the site $1 is not the one that runs"
on_nodes kill
for name in kube-scheduler kube-controller-manager kube-apiserver etcd; do "$here/control.sh" stop "$name"; done

for node in $nodes; do folders+=("nodes/$node/disk/var/"{lib/{colo,colo-agent,kubelet},log/pods}); done
for folder in "${folders[@]}"; do
  move "$state/$folder" "$from/$folder"
  move "$to/$folder" "$state/$folder"
done
rm -rf "$to"

for name in etcd kube-apiserver; do "$here/control.sh" start "$name"; done
on_nodes boot
for name in kube-controller-manager kube-scheduler; do "$here/control.sh" start "$name"; done
