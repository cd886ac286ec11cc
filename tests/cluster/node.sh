#!/usr/bin/env bash
# node.sh VERB NODE - controls one machine of the cluster. NODE is node1 to node9.
#
#   boot         starts the node, and creates its disk if needed
#   kill         cuts its power, without closing any connection
#   destroy      cuts its power and removes its disk
#   cut          disconnects its networks; its processes keep running
#   cut-cluster  likewise, but the network of the VMs stays connected
#   cut-link     disconnects only the direct link of node1 or node2. The other end keeps its carrier
#   freeze       stops all its processes; its connections stay open
#   heal         undoes a cut and a freeze
#   sh COMMAND   runs a command on the node
#   pids WORD    prints the host PIDs of its processes whose command line contains WORD
#   emulate      turns it into an emulated machine with its own kernel. `pids` then prints that kernel's PIDs
#   await-api    in a stacked cluster, waits until its API server is ready
#   lead-etcd    in a stacked cluster, makes its etcd member the leader
. "$(dirname "$0")/lib.sh"
. "$here/certs.sh"
. "$here/stacked.sh"
. "$here/machine.sh"
verb=$1 node=$2 ip=$(node_ip "$2")
shift 2
readonly cable=$cluster-${node#node} lan_cable=$cluster-l${node#node} link_cable=$cluster-d${node#node} ns=$cluster-$node folder=$state/nodes/$node
readonly disk=$folder/disk ip6=$network6:1${node#node} pod_range6=$pods6:${node#node}::/64

boot() {
  ended "$node" || die "$node is running"
  cgroup_remove "$node"      # containers of its last life: the kubelet's statistics would stall at each
  cgroup_make "$node"
  if is_machine; then boot_machine; return; fi
  make_cable
  make_lan_cable
  ! has_link || make_link_cable
  [[ -d $disk ]] || make_disk
  mkdir -p "$folder/root"
  ln -f "$state"/images/*.tar "$disk/var/lib/colo-images/"

  export NODE=$node NODE_IP=${ipv6:+$ip6,}$ip NODE_ROOT=$folder/root
  export NODE_DISK=$disk PROGRAMS=$programs SCRIPTS=$here CGROUPS="${controllers[*]}"
  (
    cgroup_enter "$node"
    # In this order: unshare's cgroup namespace has the node's own cgroup as its root, and node-init.sh becomes PID 1.
    exec setsid nsenter --net="/run/netns/$ns" -- \
      unshare --mount --uts --ipc --cgroup --pid --fork --propagation private -- bash "$here/node-init.sh" boot
  ) >>"$state/logs/$node.log" 2>&1 </dev/null &
  local parent=$! init
  # Until it has become unshare, the parent has other children.
  first_child() {
    [[ $(<"/proc/$parent/comm") == unshare ]] && init=$(<"/proc/$parent/task/$parent/children") && init=${init// /} && [[ -n $init ]]
  }
  poll 10 "$node's first process" first_child
  first_child
  remember "$node" "$init"
  cgroup_leave "$parent"
}

# Connects the node's eth0 to the switch. The MAC address is fixed, so that ARP entries stay valid after a reboot.
make_cable() {
  in_switch ip link delete "$cable" 2>/dev/null || true    # left by the previous run
  ip netns delete "$ns" 2>/dev/null || true
  ip netns add "$ns"
  in_switch ip link add "$cable" type veth peer name eth0 address "02:88:00:00:01:0${node#node}" netns "$ns"
  in_switch ip link set "$cable" master "$bridge" up
  in_switch ip route replace "$pods.${node#node}.0/24" via "$ip"
  local inside=(nsenter --net="/run/netns/$ns" --)
  "${inside[@]}" ip link set lo up
  "${inside[@]}" ip address add "$ip/24" dev eth0
  "${inside[@]}" ip link set eth0 up
  "${inside[@]}" ip route add default via "$switch_ip"
  "${inside[@]}" sysctl -qw net.ipv4.ip_forward=1
  # Replaces kube-proxy for the only service that is needed, the API server. A stacked node runs the real kube-proxy.
  local chain
  for chain in PREROUTING OUTPUT; do
    ! is_member "$node" || break
    "${inside[@]}" iptables -w -t nat -A $chain -d "$api_service_ip" -p tcp --dport 443 -j DNAT --to-destination "$switch_ip:6443"
  done
  [[ -n $ipv6 ]] || return 0
  # Without duplicate address detection, a new address works at once.
  "${inside[@]}" sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
  "${inside[@]}" ip address add "$ip6/64" dev eth0 nodad
  "${inside[@]}" ip -6 route add default via "$network6:1"
  in_switch ip -6 route replace "$pod_range6" via "$ip6"
}

# Connects a bridge on the node to the network of the VMs.
make_lan_cable() {
  in_switch ip link delete "$lan_cable" 2>/dev/null || true
  in_switch ip link add "$lan_cable" master "$lan_bridge" up type veth peer name eth1 netns "$ns"
  nsenter --net="/run/netns/$ns" -- ip -batch - <<COMMANDS
link add $node_lan_bridge address 02:77:00:00:01:0${node#node} up type bridge forward_delay 0
link set eth1 master $node_lan_bridge up
address add $lan.10${node#node}/24 dev $node_lan_bridge
COMMANDS
}

has_link() { [[ $node == node[12] ]] && ! is_machine; }

make_link_cable() {
  in_switch ip link delete "$link_cable" 2>/dev/null || true
  in_switch ip link add "$link_cable" mtu "$link_mtu" master "$link_bridge" up type veth \
    peer name eth2 mtu "$link_mtu" address "02:66:00:00:01:0${node#node}" netns "$ns"
  printf '%s\n' "address add $direct.${node#node}/24 dev eth2" "link set eth2 up" | nsenter --net="/run/netns/$ns" -- ip -batch -
}

set_cables() {   # up|down
  local all=("$cable" "$lan_cable")
  ! has_link || all+=("$link_cable")
  printf "link set %s $1\n" "${all[@]}" | in_switch ip -batch -
}

# /etc and /var survive a power loss. /usr is this machine's, mounted read-only.
make_disk() {
  mkdir -p "$disk"/{etc,opt,home,root,srv,mnt,var/{log,tmp,cache,lib/{kubelet,containerd,colo-images}}}
  cp -a /etc/. "$disk/etc/"
  rm -rf "$disk"/etc/{cni,containerd,kubernetes,hostname,hosts,resolv.conf,machine-id}
  mkdir -p "$disk"/etc/{cni/net.d,containerd,kubernetes}
  ln -s /run "$disk/var/run"
  echo "$node" >"$disk/etc/hostname"
  printf '127.0.0.1 localhost\n%s %s\n' "$ip" "$node" >"$disk/etc/hosts"
  : >"$disk/etc/resolv.conf"                         # there is no name server
  tr -d - </proc/sys/kernel/random/uuid >"$disk/etc/machine-id"

  make_certificate "$node" "/O=system:nodes/CN=system:node:$node" "IP:$ip,IP:$ip6,DNS:$node"
  cp "$certs"/{ca.crt,"$node.crt","$node.key"} "$disk/etc/kubernetes/"
  make_kubeconfig "$disk/etc/kubernetes/kubelet.kubeconfig" "$node"
  if is_member "$node"; then install_control_plane; fi
  containerd_configuration >"$disk/etc/containerd/config.toml"
  kubelet_configuration >"$disk/etc/kubernetes/kubelet.yaml"
  # Without a network plugin no node becomes Ready, though most pods here use the node's own network.
  local range6="" route6=""
  [[ -z $ipv6 ]] || range6="[{\"subnet\": \"$pod_range6\"}]," route6='{"dst": "::/0"},'
  cat >"$disk/etc/cni/net.d/10-e2e.conflist" <<JSON
{"cniVersion": "0.4.0", "name": "e2e", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [${range6}[{"subnet": "$pods.${node#node}.0/24"}]], "routes": [$route6{"dst": "0.0.0.0/0"}]}},
 {"type": "portmap", "capabilities": {"portMappings": true}}]}
JSON
}

containerd_configuration() {
  cat <<TOML
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$pause_image"                # the default is in a registry
  # Without CAP_SYS_RESOURCE no process may lower its own oom_score_adj, and runc fails with "can't get final child's PID".
  restrict_oom_score_adj = true
  device_ownership_from_security_context = true # KubeVirt opens block claims without root
  disable_apparmor = true
  tolerate_missing_hugetlb_controller = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"                    # Debian's place
    conf_dir = "/etc/cni/net.d"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
TOML
}

kubelet_configuration() {
  cat <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: /etc/kubernetes/ca.crt}}
authorization: {mode: Webhook}
tlsCertFile: /etc/kubernetes/$node.crt
tlsPrivateKeyFile: /etc/kubernetes/$node.key
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
cgroupRoot: /                       # of the node's cgroup namespace
failSwapOn: false
oomScoreAdj: 0                      # as above; its complaint about -999 in the log is harmless
nodeLeaseDurationSeconds: $node_lease_seconds
nodeStatusUpdateFrequency: 2s
syncFrequency: 5s                   # how late a changed Secret may be seen
imageGCHighThresholdPercent: 100    # an image that is collected could not be pulled again
imageGCLowThresholdPercent: 99
evictionHard: {memory.available: 200Mi, nodefs.available: 1Gi, imagefs.available: 1Gi, nodefs.inodesFree: 1%}
maxPods: 50
clusterDomain: cluster.local
resolvConf: /etc/resolv.conf
YAML
}

# Disconnect first. Dying processes send FIN or RST, but a machine without power does not.
kill_() {
  set_cables down
  end_node "$node"           # its PID 1: the kernel ends every process of the pid namespace with it
}

destroy() {
  kill_
  rm -rf "$folder"
}

cut_() { set_cables down; }

cut-cluster() { in_switch ip link set "$cable" down; }

cut-link() { in_switch ip link set "$link_cable" down; }

freeze() {
  cgroup_freeze "$node"
  poll 20 "$node frozen" cgroup_is_frozen "$node"
}

heal() {
  set_cables up
  cgroup_thaw "$node"
}

pids() {
  local pid
  if is_machine; then in_machine true && { in_machine pgrep -f -- "$1" || true; }; return; fi
  find "$(cgroup_of pids "$node")" -name cgroup.procs -exec cat {} + | while read -r pid; do
    tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline" | grep -qF -- "$1" && echo "$pid"
  done || true
}

case $verb in
  boot | emulate | destroy | cut-cluster | cut-link | freeze | heal) "$verb"; log "$node: $verb" ;;
  kill | cut) "${verb}_"; log "$node: $verb" ;;
  sh) if is_machine; then in_machine "$@"; else in_node "$node" "$@"; fi ;;
  pids) pids "$1" ;;
  await-api) ! is_member "$node" || poll 90 "the API server of $node" is_api_server_ready "$node" ;;
  lead-etcd) ! is_member "$node" || poll 30 "the etcd of $node leads" take_etcd_lead "$node" ;;
  *) die "no verb '$verb'" ;;
esac
