#!/usr/bin/env bash
# up.sh [NODES] - starts a Kubernetes control plane and NODES nodes (default 3). down.sh removes them.
#
# The switch is a bridge in the control plane's network namespace. A veth pair connects each node to it. The machine's own network is not
# changed. Enter with `nsenter --net=/run/netns/colo-e2e-cp`.
. "$(dirname "$0")/lib.sh"
. "$here/certs.sh"
nodes=${1:-3}

[[ $(id -u) == 0 ]] || die "namespaces, cgroups and containerd need root"
for program in etcd containerd runc iptables conntrack socat openssl ip nsenter unshare curl jq; do
  command -v "$program" >/dev/null || die "$program is missing: eng/deps.sh cluster"
done
[[ ! -e $state/pids && ! -e /run/netns/$switch_ns ]] || die "a cluster '$cluster' is there: down.sh first"
[[ -z $stacked ]] || ((nodes >= 3)) || die "a stacked cluster needs three nodes"
mkdir -p "$state"/{pids,logs,nodes,images,certs}
[[ -z $stacked ]] || touch "$state/stacked"

make_switch() {
  ip netns add "$switch_ns"
  in_switch ip link set lo up
  # The MAC address is fixed. Otherwise the bridge takes the lowest address of its ports, and adding or removing a node would cut the others
  # off until their ARP entries expire. With forward_delay 0 a port works at once.
  in_switch ip link add "$bridge" address 02:88:00:00:00:01 type bridge forward_delay 0
  in_switch ip address add "$switch_ip/24" dev "$bridge"
  in_switch ip link set "$bridge" up
  in_switch ip link add "$lan_bridge" address 02:77:00:00:00:01 up type bridge forward_delay 0
  in_switch ip link add "$link_bridge" mtu "$link_mtu" up type bridge forward_delay 0
  in_switch ip address add "$lan.1/24" dev "$lan_bridge"
  # It routes between the nodes' pod networks, too.
  in_switch sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 "net.ipv4.conf.$bridge.send_redirects=0"
  [[ -n $ipv6 ]] || return 0
  in_switch ip address add "$network6:1/64" dev "$bridge" nodad
  in_switch sysctl -qw net.ipv6.conf.all.forwarding=1
}

make_identities() {
  make_authority ca /CN=colo-e2e
  make_account_key
  # The API server presents this certificate to aggregated APIs. It needs an authority that signs no user's certificate.
  make_authority front-proxy-ca /CN=front-proxy-ca
  make_certificate front-proxy /CN=front-proxy-client "" front-proxy-ca
  make_certificate apiserver /CN=kube-apiserver "IP:$switch_ip,IP:$api_service_ip,IP:127.0.0.1,DNS:kubernetes.default.svc"
  make_certificate apiserver-kubelet /O=system:masters/CN=kube-apiserver-kubelet-client    # kubectl logs and exec
  make_certificate admin /O=system:masters/CN=e2e-admin
  make_certificate controller-manager /CN=system:kube-controller-manager
  make_certificate scheduler /CN=system:kube-scheduler
  [[ -z $stacked ]] || make_certificate kube-proxy /CN=system:kube-proxy
  make_kubeconfig "$kubeconfig" admin
  make_kubeconfig "$state/controller-manager.kubeconfig" controller-manager
  make_kubeconfig "$state/scheduler.kubeconfig" scheduler
}

# start_control_plane NAME...: what provides the API at the switch's address.
start_control_plane() {
  local name
  for name in "$@" kube-controller-manager kube-scheduler; do "$here/control.sh" start "$name"; done
  poll 30 "the default service account" api -n default get serviceaccount default
}

boot_nodes() {
  local i boot boots=()
  "$here/images.sh" pause "$state/images"
  for ((i = 1; i <= nodes; i++)); do "$here/node.sh" boot "node$i" & boots+=($!); done
  for boot in "${boots[@]}"; do wait "$boot"; done
}

make_switch
make_identities
cgroup_make cp
if [[ -n $stacked ]]; then
  boot_nodes
  start_control_plane balancer
else
  start_control_plane etcd kube-apiserver
  boot_nodes
fi
for ((i = 1; i <= nodes; i++)); do poll 120 "node$i Ready" api wait --for=condition=Ready "node/node$i" --timeout=1s; done
log "$nodes nodes Ready; kubeconfig (inside the namespace $switch_ns): $kubeconfig"
