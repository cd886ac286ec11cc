# Sourced by node.sh and control.sh: the parts of a stacked cluster, whose first three nodes each run an etcd member and an API server.
# shellcheck shell=bash disable=SC2154 # lib.sh, certs.sh and node.sh set the variables
readonly members=(node1 node2 node3)

is_member() { [[ -n $stacked && " ${members[*]} " == *" $1 "* ]]; }

# install_service NAME COMMAND...: node-init.sh keeps the command running.
install_service() {
  mkdir -p "$disk/etc/colo-services"
  echo "exec $(printf '%q ' "${@:2}")" >"$disk/etc/colo-services/$1"
}

# Prepares the disk of node.sh's node. As on k3s and Talos, each part uses the etcd or API server of its own node.
install_control_plane() {
  local member peers=() flags
  for member in "${members[@]}"; do peers+=("$member=http://$(node_ip "$member"):2380"); done
  mkdir -p "$disk/etc/kubernetes/pki"
  cp "$certs"/{{,front-proxy-}ca.crt,{apiserver,apiserver-kubelet,front-proxy}.{crt,key},accounts.{key,pub}} "$disk/etc/kubernetes/pki"
  cp -L "$programs/etcd" "$disk/opt/"
  make_kubeconfig "$disk/etc/kubernetes/kubelet.kubeconfig" "$node" 127.0.0.1
  make_kubeconfig "$disk/etc/kubernetes/kube-proxy.kubeconfig" kube-proxy 127.0.0.1

  # The priority keeps a busy machine from causing elections. Pre-vote is the default since etcd 3.5.
  install_service etcd nice -n -10 /opt/etcd --name="$node" --data-dir=/var/lib/etcd --unsafe-no-fsync --pre-vote=true \
    --logger=zap --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls="http://$ip:2379" \
    --listen-peer-urls="http://$ip:2380" --initial-advertise-peer-urls="http://$ip:2380" --initial-cluster="$(IFS=,; echo "${peers[*]}")"
  mapfile -t flags < <(api_server_flags /etc/kubernetes/pki "$ip")
  install_service kube-apiserver /colo/programs/kube-apiserver "${flags[@]}"
  # The conntrack options keep it from changing settings that the whole machine shares.
  install_service kube-proxy /colo/programs/kube-proxy --kubeconfig=/etc/kubernetes/kube-proxy.kubeconfig \
    --hostname-override="$node" --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
}

# The balancer serves the clients outside the nodes. It closes their connections to a dead server. Its check ignores etcd, because all
# servers would fail it during an election.
balancer_configuration() {
  local member
  cat <<CONFIGURATION
global
  maxconn 500
listen api
  bind :6443
  timeout connect 500ms
  timeout check 5s
  timeout client 1d
  timeout server 1d
  retries 5
  option redispatch 1
  option httpchk GET /readyz?exclude=etcd&exclude=etcd-readiness
  default-server check check-ssl verify none inter 1s fastinter 200ms fall 3 rise 1 on-marked-down shutdown-sessions
CONFIGURATION
  for member in "${members[@]}"; do echo "  server $member $(node_ip "$member"):6443"; done
}

is_api_server_ready() { in_switch curl -fsk -m 3 --noproxy '*' "https://$(node_ip "$1"):6443/readyz"; }

# call_etcd NODE METHOD JSON
call_etcd() { in_switch curl -fs -m 5 --noproxy '*' -d "$3" "http://$(node_ip "$1"):2379/v3/maintenance/$2"; }

# Succeeds if the node's etcd leads. Otherwise it requests that from the others, of which only the leader accepts.
take_etcd_lead() {
  local status member
  status=$(call_etcd "$1" status '{}') || return
  ! jq -e '.leader == .header.member_id' <<<"$status" || return 0
  for member in "${members[@]}"; do
    call_etcd "$member" transfer-leadership "$(jq '{targetID: .header.member_id}' <<<"$status")" || true
  done
  return 1
}
