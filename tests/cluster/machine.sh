# shellcheck shell=bash disable=SC2154
# Sourced by node.sh: a node that is an emulated machine, with its own kernel, systemd and cgroup v2.
# shellcheck source-path=SCRIPTDIR source=../machine/lib.sh
. "$repo/tests/machine/lib.sh"
readonly shell_port=2222

is_machine() { [[ -e $folder/disk.img ]]; }

# The machine gets the node's disk. It would need minutes to import the images itself.
emulate() {
  kill_
  rm -rf "$disk"/var/lib/{kubelet,colo-images}/*
  make_system "$disk"
  printf '%s\n' kvm_amd overlay >"$disk/etc/modules-load.d/node.conf"
  # The machine needs none of the exceptions for a shared kernel.
  sed -i 's/SystemdCgroup = false/SystemdCgroup = true/; /restrict_oom_score_adj/d' "$disk/etc/containerd/config.toml"
  sed -i -E 's/^cgroupDriver: .*/cgroupDriver: systemd/; /^(oomScoreAdj|nodeStatusUpdateFrequency|syncFrequency):/d' \
    "$disk/etc/kubernetes/kubelet.yaml"
  add_network_unit
  add_kubelet_unit
  add_shell_unit
  make_image "$disk" "$folder/disk.img"
  rm -rf "$disk"
  api delete node "$node" >/dev/null
  boot
  poll 90 "$node Ready" api wait --for=condition=Ready "node/$node" --timeout=5s
}

# Like NetworkManager, it keeps the network in a shutdown. If /run/ifupdown exists, it takes it away while containers still run.
add_network_unit() {
  local to_api="-d $api_service_ip -p tcp --dport 443 -j DNAT --to-destination $switch_ip:6443"
  cat >"$disk/etc/links" <<COMMANDS
address add $ip/24 dev eth0
link set eth0 up
route add default via $switch_ip
link add $node_lan_bridge address 02:77:00:00:01:0${node#node} up type bridge forward_delay 0
link set eth1 master $node_lan_bridge up
address add $lan.10${node#node}/24 dev $node_lan_bridge
COMMANDS
  add_unit "$disk" links.service <<UNIT
[Unit]
Wants=network.target
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip -batch /etc/links
ExecStart=iptables -t nat -A PREROUTING $to_api
ExecStart=iptables -t nat -A OUTPUT $to_api
ExecStop=sh -c '! test -e /run/ifupdown || ip link set eth0 down'
UNIT
}

# containerd has Debian's unit.
add_kubelet_unit() {
  add_unit "$disk" kubelet.service <<UNIT
[Unit]
Wants=containerd.service
After=containerd.service
[Service]
ExecStart=/colo/programs/kubelet --config=/etc/kubernetes/kubelet.yaml --kubeconfig=/etc/kubernetes/kubelet.kubeconfig --node-ip=$ip
Restart=always
UNIT
}

add_shell_unit() {
  printf '%s\n' '[Socket]' "ListenStream=$shell_port" Accept=yes | add_unit "$disk" shell.socket
  printf '%s\n' '[Service]' ExecStart=-bash StandardInput=socket | add_unit "$disk" shell@.service
}

boot_machine() {
  local number=${node#node} name
  for name in "$cable" "$lan_cable"; do
    in_switch ip link delete "$name" 2>/dev/null || true
    in_switch ip tuntap add "$name" mode tap
  done
  in_switch ip link set "$cable" master "$bridge" up
  in_switch ip link set "$lan_cable" master "$lan_bridge" up
  (
    cgroup_enter "$node"
    KERNEL_ARGUMENTS='systemd.show_status=no systemd.log_target=kmsg printk.devkmsg=on loglevel=7' \
      exec setsid nsenter --net="/run/netns/$switch_ns" -- \
      "$repo/tests/machine/boot.sh" "$folder/disk.img" "$(dirname "$(readlink -f "$programs/kubelet")"):/colo/programs" -- -no-reboot \
      -nic "tap,model=virtio-net-pci,script=no,downscript=no,ifname=$cable,mac=02:88:00:00:01:0$number" \
      -nic "tap,model=virtio-net-pci,script=no,downscript=no,ifname=$lan_cable,mac=02:77:00:00:02:0$number"
  ) >>"$state/logs/$node.log" 2>&1 </dev/null &
  remember "$node" $!
  poll 30 "$node's shell" in_machine true
}

# The output includes the errors. The command gets no input.
in_machine() {
  local reply
  reply=$(in_switch socat -t 600 - "TCP:$ip:$shell_port,connect-timeout=5" <<<"${*@Q} </dev/null; echo \":\$?\"") || return
  printf %s "${reply%:*}"
  [[ $reply == *:0 ]]
}
