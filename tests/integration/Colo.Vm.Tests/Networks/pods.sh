#!/usr/bin/env bash
# Network namespaces without a way out: PREFIX-hub has a bridge, and PREFIX-node-a and PREFIX-node-b are pods on it.
#
#   pods.sh up PREFIX DIR pods|nodes|machine KEEPER    also writes the guest, its volume and the programs DIR/keeper and DIR/qemu
#   pods.sh down PREFIX
#
# With `pods`, these programs run as in a container with NET_ADMIN. With `machine`, they run in the hub without it.
# Both may change the user. `nodes` is like `pods`, but each namespace is a node with a bridge and a firewall.
set -euo pipefail
readonly verb=$1 prefix=$2 eng=${0%/*}/../../../../eng

make_namespaces() {
  local node number=1
  ip netns add "$prefix-hub"
  ip -n "$prefix-hub" -batch - <<COMMANDS
link set lo up
link add hub up type bridge forward_delay 0
address add 10.244.0.1/24 dev hub
address add 10.0.2.77/32 dev hub
COMMANDS
  for node in node-a node-b; do
    number=$((number + 1))
    ip netns add "$prefix-$node"
    ip netns exec "$prefix-$node" sysctl -qw net.ipv4.ip_forward=0
    ip -n "$prefix-hub" link add "$node" master hub up type veth peer name eth0 netns "$prefix-$node"
    ip -n "$prefix-$node" -batch - <<COMMANDS
link set lo up
link set eth0 up
address add 10.244.0.$number/24 dev eth0
route add default via 10.244.0.1 mtu 1400
COMMANDS
  done
}

# The firewall opens the ports for VMs that docs/install.md lists. The rule for invalid packets is kube-proxy's.
make_bridges() {
  local node number=1
  for node in node-a node-b; do
    number=$((number + 1))
    ip -n "$prefix-hub" link set "$node" mtu 9000
    ip -n "$prefix-$node" -batch - <<COMMANDS
address flush dev eth0
link add hub up type bridge forward_delay 0
link set eth0 mtu 9000 master hub
address add 10.244.0.$number/24 dev hub
COMMANDS
    ip netns exec "$prefix-$node" nft -f - <<RULES
table inet node {
  chain input {
    type filter hook input priority 0; policy drop;
    ct state established,related accept
    tcp dport $(grep -oP 'with a bridge[^|]* \K\d+ to \d+' "$eng/../docs/install.md" | sed 's/ to /-/') accept
  }
  chain forward {
    type filter hook forward priority 0;
    ct state invalid drop
  }
}
RULES
  done
}

up() {
  local dir=$1 mode=$2 address=dhcp
  make_namespaces
  if [[ $mode == nodes ]]; then
    make_bridges
    mode=pods address=10.244.0.10/24
  fi
  GUEST_ADDRESS=$address "$eng/vm-guest/make.sh" "$dir"
  echo '{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: boot}, spec: {size: 32Mi}}' >"$dir/volume.yaml"
  printf 'search colo-system.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.244.0.1\n' >"$dir/resolv.conf"
  printf '#!/bin/bash\nexec %s "$@"\n' "'$0' $mode $prefix '$dir' '$3'" >"$dir/keeper"
  printf '#!/bin/bash\nexec %s "$@"\n' "'$0' $mode $prefix '$dir' '$("$eng/qemu.sh")'" >"$dir/qemu"
  chmod +x "$dir"/{keeper,qemu}
}

# The keeper has its node in an argument, and QEMU in its working directory.
enter_pod() {
  local node=node-a address=10.244.0.2
  [[ "$PWD $*" != */node-b* ]] || node=node-b address=10.244.0.3
  [[ $2 != *keeper ]] || set -- "$@" --address "$address" --pod-network shop
  exec ip netns exec "$prefix-$node" "$0" container "$prefix" "$@"
}

# `ip netns exec` has made a mount namespace.
container() {
  mount --bind "$1/resolv.conf" /etc/resolv.conf
  mount --bind -o ro /proc/sys /proc/sys
  limited ,+net_admin "${@:2}"
}

limited() {
  exec setpriv --inh-caps=-all --bounding-set="-all,+setuid,+setgid$1" "${@:2}"
}

shift 2
case $verb in
  up) up "$@" ;;
  down) for name in hub node-a node-b; do ip netns delete "$prefix-$name"; done ;;
  pods) enter_pod "$@" ;;
  container) container "$@" ;;
  machine) limited '' "${@:2}" ;;
esac
