# Settings and shared functions. Every script of this folder sources it.
#
#   COLO_CLUSTER   prefix of all namespaces, links and cgroups (default colo-e2e; two clusters need two names); short, since a
#                  link's name has 15 characters
#   COLO_STATE     where the cluster keeps its state (default artifacts/e2e/cluster)
#   COLO_IPV6      1: nodes and pods have both families, and IPv6 is their primary one. Services stay IPv4
#   COLO_STACKED   1: up.sh puts an etcd member and an API server on each of the first three nodes
#   COLO_PATIENCE  multiplies the timeouts, for nodes that are emulated (default 1)
#   COLO_PROGRAMS  folder with kube-apiserver, kubelet ... (default: what `eng/kube.sh cluster` prints)
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
repo=$(cd "$here/../.." && pwd)
cluster=${COLO_CLUSTER:-colo-e2e}
state=${COLO_STATE:-$repo/artifacts/e2e/cluster}
stacked=${COLO_STACKED:-}
[[ ! -e $state/stacked ]] || stacked=1
programs=${COLO_PROGRAMS:-}
[[ -n $programs ]] || programs=$("$repo/eng/kube.sh" cluster)

# Addresses exist only inside the namespaces made here, so they cannot collide with the machine's own.
readonly network=10.88.0                    # the node NAME with number I is .1I (node1: 10.88.0.11)
readonly switch_ip=$network.1               # the bridge, and the API server or the balancer in front of several
readonly pods=10.244                        # node I gives its pods 10.244.I.0/24
readonly services=10.96.0.0/16 api_service_ip=10.96.0.1
readonly ipv6=${COLO_IPV6:-} network6=fd88: pods6=fd44   # node I is fd88::1I, and gives its pods fd44:I::/64
readonly switch_ns=$cluster-cp bridge=$cluster-br
# The layer 2 network of the VMs. The switch is .1, the guest of eng/vm-guest is .10, and node I is .10I.
readonly lan=10.77.0 lan_bridge=$cluster-lan node_lan_bridge=br-vm
# The direct link of node1 and node2, on their eth2. Node I is .I. A bridge without an address keeps it while a node boots.
readonly direct=10.66.0 link_bridge=$cluster-lnk link_mtu=9000

# Kubernetes' defaults for a dead node (50 s, then 5 min until eviction) are too slow for a test. The lease must not be longer than the
# grace period.
readonly patience=${COLO_PATIENCE:-1}
readonly node_lease_seconds=${NODE_LEASE_SECONDS:-$((8 * patience))}
readonly node_grace_seconds=$node_lease_seconds eviction_seconds=5

readonly pause_image=localhost/colo/pause:1
readonly kubeconfig=$state/admin.kubeconfig

log() { printf '%(%H:%M:%S)T %s\n' -1 "$*" >&2; }
die() { log "error: $*"; exit 1; }

# poll SECONDS WHAT COMMAND...
poll() {
  local end=$((SECONDS + $1 * patience)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < end)) || die "timed out waiting for: $what"
    sleep 0.2
  done
}

in_switch() { nsenter --net="/run/netns/$switch_ns" -- "$@"; }
api() { in_switch "$programs/kubectl" --kubeconfig "$kubeconfig" "$@"; }

# api_server_flags CERTIFICATE-FOLDER ADDRESS: prints one flag a line.
api_server_flags() {
  local c=$1 arguments
  arguments=(
    --etcd-servers=http://127.0.0.1:2379 --bind-address=0.0.0.0 --secure-port=6443 --advertise-address="$2"
    --tls-cert-file="$c/apiserver.crt" --tls-private-key-file="$c/apiserver.key" --client-ca-file="$c/ca.crt"
    --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction   # as kubeadm sets it up
    --allow-privileged=true --service-cluster-ip-range="$services"
    --service-account-issuer=https://kubernetes.default.svc.cluster.local
    --service-account-signing-key-file="$c/accounts.key" --service-account-key-file="$c/accounts.pub"
    --kubelet-client-certificate="$c/apiserver-kubelet.crt" --kubelet-client-key="$c/apiserver-kubelet.key"
    --kubelet-certificate-authority="$c/ca.crt" --kubelet-preferred-address-types=InternalIP
    --proxy-client-cert-file="$c/front-proxy.crt" --proxy-client-key-file="$c/front-proxy.key"
    --requestheader-client-ca-file="$c/front-proxy-ca.crt" --requestheader-allowed-names=front-proxy-client
    --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group
    --requestheader-extra-headers-prefix=X-Remote-Extra-
    --enable-aggregator-routing=true   # calls webhooks and aggregated APIs at their pods, so they need no kube-proxy
    --default-not-ready-toleration-seconds="$eviction_seconds" --default-unreachable-toleration-seconds="$eviction_seconds"
  )
  printf '%s\n' "${arguments[@]}"
}

# ---- processes: each PID is recorded with its start time, so that a reused PID is never signalled ----

start_time() { sed 's/^.*) //' "/proc/$1/stat" 2>/dev/null | cut -d' ' -f20; }
remember() { echo "$2 $(start_time "$2")" >"$state/pids/$1"; }   # NAME PID
pid_of() {
  local pid since
  read -r pid since 2>/dev/null <"$state/pids/$1" && [[ $(start_time "$pid") == "$since" ]] && echo "$pid"
}
end_process() {   # NAME: SIGKILL, since nothing here has a state worth saving and an API server drains for long on SIGTERM
  local pid
  if pid=$(pid_of "$1"); then
    kill -KILL "$pid"
    poll 20 "the end of $1" ended "$1"
  fi
  rm -f "$state/pids/$1"
}
ended() { ! pid_of "$1"; }

# A real machine loses its loop devices with its power. Here they belong to the kernel that all nodes share.
end_node() {
  local pid run dev link name
  # A node that has not entered its own root yet has no devices.
  if ! pid=$(pid_of "$1") || [[ ! -d /proc/$pid/root/colo/cluster ]]; then
    end_process "$1"
    return
  fi
  # The descriptor keeps the node's /run readable, so a device that the node attaches at its last moment is found too.
  exec {run}<"/proc/$pid/root/run"
  dev=$(stat -c %Hd:%Ld "/proc/$pid/root/dev")
  # Processes that wait for a frozen pool do not die.
  local pool=/proc/$pid/root/var/lib/colo/default
  [[ $(stat -c %d "$pool" 2>/dev/null) == $(stat -c %d "${pool%/*}" 2>/dev/null) ]] || fsfreeze --unfreeze "$pool" 2>/dev/null || true
  end_process "$1"
  # The pin of a raw volume, and the kubelet's own loop device, are attached to a file in the node's /dev. They keep its device open.
  # The kubelet's file is a bind mount, whose name becomes "/" when the node's mounts are gone.
  for name in $(grep -lE '/loop[0-9]+$|/volumeDevices/|^/$' /sys/block/loop*/loop/backing_file 2>/dev/null | cut -d / -f 4); do
    [[ $(losetup --noheadings --output BACK-MAJ:MIN "/dev/$name" 2>/dev/null | tr -d ' ') != "$dev" ]] ||
      losetup --detach "/dev/$name" || true
  done
  while read -r name link; do
    # Another program may have the number by now.
    [[ $(cat "/sys/block/${link##*/}/loop/backing_file" 2>/dev/null) != "/${name#.}" ]] || losetup --detach "$link" || true
  done < <(find "/proc/self/fd/$run/colo/csi/devices" -type l -printf '%f %l\n' 2>/dev/null)
  exec {run}<&-
}

# ---- cgroups: one for the control plane and one per node, to freeze a node and give it a CPU share ----

# Version 1 has a hierarchy for each of these controllers. Version 2 has one hierarchy, and this list is empty.
controllers=()
[[ -e /sys/fs/cgroup/cgroup.controllers ]] || controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)
readonly controllers
has_cgroup_v2() { ((${#controllers[@]} == 0)); }

# The cluster runs about this many busy programs. Without a larger share, all together would get as much CPU time as one other thread.
readonly cpu_share_factor=8

cgroup_of() {   # CONTROLLER [NAME]: the folder of that cgroup, or of the whole cluster
  if has_cgroup_v2; then echo "/sys/fs/cgroup/$cluster${2:+/$2}"; else echo "/sys/fs/cgroup/$1/$cluster${2:+/$2}"; fi
}
cgroups_of() {   # [NAME]: its folder in each hierarchy
  local controller
  for controller in "${controllers[@]:-all}"; do cgroup_of "$controller" "${1:-}"; done
}
cgroup_make() {
  local path file
  for path in $(cgroups_of) $(cgroups_of "$1"); do
    [[ -e ${path%/*}/cgroup.procs ]] || die "there is no cgroup hierarchy at ${path%/*}"
    mkdir -p "$path"
    if has_cgroup_v2; then
      echo "+cpu +cpuset +memory +pids" >"${path%/*}/cgroup.subtree_control"
    elif [[ -e $path/cpuset.cpus ]]; then
      # A new cpuset is empty and admits no process.
      for file in cpuset.cpus cpuset.mems; do cat "${path%/*}/$file" >"$path/$file"; done
    fi
  done
  if has_cgroup_v2; then
    echo $((100 * cpu_share_factor)) >"$(cgroup_of cpu)/cpu.weight"
  else
    echo $((1024 * cpu_share_factor)) >"$(cgroup_of cpu)/cpu.shares"
  fi
}
cgroup_enter() {
  local path
  for path in $(cgroups_of "$1"); do echo $BASHPID >"$path/cgroup.procs"; done
}
# PID: in version 2, the kubelet can use a node's cgroup only if that has no process of its own. So the process joins the control plane.
cgroup_leave() { ! has_cgroup_v2 || echo "$1" >"$(cgroup_of all cp)/cgroup.procs"; }
cgroup_remove() {   # [NAME]: that one, or all of the cluster
  local path
  for path in $(cgroups_of "${1:-}"); do
    [[ ! -d $path ]] || find "$path" -depth -type d -exec rmdir {} \; 2>/dev/null || true
  done
}
set_freezer() {   # NAME VALUE-IN-VERSION-1 VALUE-IN-VERSION-2
  if has_cgroup_v2; then echo "$3" >"$(cgroup_of all "$1")/cgroup.freeze"; else echo "$2" >"$(cgroup_of freezer "$1")/freezer.state"; fi
}
cgroup_freeze() { set_freezer "$1" FROZEN 1; }
cgroup_thaw() { set_freezer "$1" THAWED 0; }
cgroup_is_frozen() { grep -qsxE 'FROZEN|frozen 1' "$(cgroup_of freezer "$1")"/{freezer.state,cgroup.events}; }

# ---- nodes ----

node_number() { [[ $1 =~ ^node([1-9])$ ]] || die "a node is called node1 to node9, not '$1'"; echo "${BASH_REMATCH[1]}"; }
node_ip() { echo "$network.1$(node_number "$1")"; }
node_names() { local path; for path in "$state"/nodes/*/; do [[ ! -d $path ]] || basename "$path"; done; }
# Runs a command in all namespaces of a node.
in_node() {
  local node=$1 pid
  shift
  pid=$(pid_of "$node") || die "$node is not running"
  nsenter --target "$pid" --mount --uts --ipc --net --pid --cgroup -- "$@"
}
