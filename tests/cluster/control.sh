#!/usr/bin/env bash
# control.sh start|stop etcd|kube-apiserver|kube-controller-manager|kube-scheduler
# One program of the control plane, in the namespace of the switch. A stop is SIGKILL; etcd's data stay.
. "$(dirname "$0")/lib.sh"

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
  local c=$state/certs arguments
  arguments=(
    --etcd-servers=http://127.0.0.1:2379 --bind-address=0.0.0.0 --secure-port=6443 --advertise-address="$switch_ip"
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
  launch kube-apiserver "$programs/kube-apiserver" "${arguments[@]}"
  poll 60 "the API server's readiness" api get --raw /readyz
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

case $1 in
  start) ended "$2" || die "$2 is running"; "start_$2" ;;
  stop) end_process "$2" ;;
  *) die "usage: control.sh start|stop NAME" ;;
esac
log "$2: $1"
