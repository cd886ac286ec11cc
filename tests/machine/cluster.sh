#!/usr/bin/env bash
# Runs the scripts of tests/cluster on an emulated host with systemd and cgroup v2 (`make cgroup2`). That host is too slow for the product,
# so its cluster has one node, and an empty pod.
# shellcheck source-path=SCRIPTDIR source=../cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
cd "$repo"

if [[ ${1:-} != --inside ]]; then
  # The machine has no network, so the caches must be full.
  eng/deps.sh cluster
  tests/cluster/images.sh pause artifacts/e2e/images
  COLO_PROGRAMS=$programs COLO_STATE=/var/tmp/cluster COLO_PATIENCE=5 exec tests/machine/run.sh tests/machine/cluster.sh --inside
fi

# The first process is the pod's sandbox.
has_pod() { (($(tests/cluster/node.sh pids node1 /pause | wc -l) == 2)); }
has_limit() { grep -rqx --include=memory.max $((64 << 20)) "$(cgroup_of memory node1)/kubepods"; }
kubelet_answers() { in_switch curl --silent --insecure --max-time 10 "https://$(node_ip node1):10250/healthz" >/dev/null; }

trap '(($? == 0)) || tail -n 20 "$state"/logs/node1.log "$state"/nodes/*/disk/var/log/node/*' EXIT
has_cgroup_v2 || die "the machine has no cgroup v2"
eng/e2e.sh possible
tests/cluster/up.sh 1
api apply -f - <<YAML
apiVersion: v1
kind: Pod
metadata: {name: empty}
spec:
  tolerations: [{operator: Exists}]
  containers: [{name: main, image: "$pause_image", resources: {limits: {cpu: 500m, memory: 64Mi}}}]
YAML
poll 30 "the pod's processes" has_pod
has_limit || die "the pod's cgroup has no memory limit"
[[ $(tests/cluster/node.sh sh node1 hostname) == node1 ]] || die "a command did not run on the node"

tests/cluster/node.sh freeze node1
! kubelet_answers || die "a frozen node answers"
tests/cluster/node.sh heal node1
poll 20 "an answer of the thawed node" kubelet_answers

# On a contributor's machine, any installation of a package does this.
systemctl daemon-reload
has_limit || die "systemd has removed a controller"
tests/cluster/node.sh kill node1
[[ -z $(tests/cluster/node.sh pids node1 /) ]] || die "a process has survived its node"
tests/cluster/node.sh boot node1
poll 30 "the pod's processes after a boot" has_pod

tests/cluster/node.sh freeze node1
tests/cluster/down.sh
[[ ! -e $(cgroup_of all) ]] || die "the cluster has left cgroups behind"
log "the cluster works with cgroup v2"
