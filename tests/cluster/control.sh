#!/usr/bin/env bash
# control.sh start|stop etcd|kube-apiserver|kube-controller-manager|kube-scheduler|balancer
# One program of the control plane, in the namespace of the switch. A stop is SIGKILL; etcd's data stay.
# A stacked cluster has the balancer here, instead of etcd and the API server.
. "$(dirname "$0")/lib.sh"
. "$here/stacked.sh"

# With setsid the program outlives this shell and gets no signals from its terminal.
launch() {
  local name=$1
  shift
  (
    cgroup_enter cp
    exec setsid nsenter --net="/run/netns/$switch_ns" -- "$@"
  ) >>"$state/logs/$name.log" 2>&1 </dev/null &
  remember "$name" $!
}

start_etcd() {
  # Plain HTTP is safe on the namespace's private loopback. fsync is off, because the data is disposable and a busy disk must not look like
  # a control plane failure.
  launch etcd "$programs/etcd" --name=e2e --data-dir="$state/etcd" --unsafe-no-fsync --log-level=warn \
    --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379 \
    --listen-peer-urls=http://127.0.0.1:2380 --initial-advertise-peer-urls=http://127.0.0.1:2380 --initial-cluster=e2e=http://127.0.0.1:2380
  poll 30 "etcd's health" in_switch curl -fs http://127.0.0.1:2379/health
}

start_kube-apiserver() {
  local arguments
  mapfile -t arguments < <(api_server_flags "$state/certs" "$switch_ip")
  launch kube-apiserver "$programs/kube-apiserver" "${arguments[@]}"
  poll 60 "the API server's readiness" api get --raw /readyz
}

start_balancer() {
  balancer_configuration >"$state/haproxy.cfg"
  launch balancer haproxy -db -f "$state/haproxy.cfg"
  poll 120 "an API server's readiness" api get --raw /readyz
}

start_kube-controller-manager() {
  local c=$state/certs arguments
  arguments=(
    --kubeconfig="$state/controller-manager.kubeconfig" --secure-port=0 --leader-elect=false
    --service-account-private-key-file="$c/accounts.key" --root-ca-file="$c/ca.crt" --use-service-account-credentials=true
    --cluster-signing-cert-file="$c/ca.crt" --cluster-signing-key-file="$c/ca.key"
    --allocate-node-cidrs=false --node-monitor-period=1s --node-monitor-grace-period="${node_grace_seconds}s"
    # The rate must not be 1. After all nodes were NotReady at once, the controller replaces a stopped limiter only if the rate differs. It
    # reads a stopped limiter as rate 1, and would never evict a pod again.
    --node-eviction-rate=5
    # Keep evicting even if two of three nodes are dead.
    --unhealthy-zone-threshold=1 --large-cluster-size-threshold=1
  )
  launch kube-controller-manager "$programs/kube-controller-manager" "${arguments[@]}"
}

start_kube-scheduler() {
  launch kube-scheduler "$programs/kube-scheduler" --kubeconfig="$state/scheduler.kubeconfig" --secure-port=0 \
    --leader-elect=false
}

[[ -z $stacked || $2 != @(etcd|kube-apiserver) ]] || die "in a stacked cluster, $2 runs on the nodes"
case $1 in
  start) ended "$2" || die "$2 is running"; "start_$2" ;;
  stop) end_process "$2" ;;
  *) die "usage: control.sh start|stop NAME" ;;
esac
log "$2: $1"
